// SPDX-License-Identifier: Apache-2.0
/** The worker's connection to its own broker. It needs no socket, no TLS and no credentials. */
import { garbage } from "../../base/memory/garbage.ts";
import { COUNTED_ELSEWHERE } from "../../protocol/bodies/quotas.ts";
import { LANGUAGES } from "../../protocol/language.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { CURRENT_VERSION } from "../../protocol/version.ts";
import { type Command, type OutgoingRequest, type Response, SerializeType } from "../../remoting/command.ts";
import type { Connection, HostAddress } from "../../remoting/connection.ts";
import type { Dispatch } from "../../remoting/dispatch.ts";
import { Request } from "../../remoting/request.ts";
import { type LocalResponse, postable } from "../channel.ts";

const OTHER_LANGUAGE = LANGUAGES.indexOf("OTHER");

/** Far from the ids of remoting connections, which count up from 0, and of gRPC calls, which count down. */
let lastId = 2 ** 52;

interface LocalCommand extends Command {
  readonly respond: (response: LocalResponse) => void;
}

export class LocalConnection implements Connection {
  readonly id = ++lastId;
  readonly protocol = "amqp";
  /** Bodies that the worker has not taken. Beyond a limit, pulls and pops return no messages. */
  unsentBytes = 0;
  readonly remote: HostAddress;
  readonly local: HostAddress;
  closed = false;
  readonly #dispatch: Dispatch;
  readonly #listeners: (() => void)[] = [];

  constructor(dispatch: Dispatch, broker: HostAddress) {
    this.#dispatch = dispatch;
    this.remote = broker;
    this.local = broker;
  }

  ask({ code, fields, body }: OutgoingRequest, respond: LocalCommand["respond"]): void {
    const command: LocalCommand = {
      code,
      language: OTHER_LANGUAGE,
      version: CURRENT_VERSION,
      opaque: 0,
      flag: 0,
      remark: null,
      fields: fields ?? null,
      body: body ?? null,
      serializeType: SerializeType.JSON,
      respond,
    };
    const request = new Request(command, this);
    request.signer = { user: COUNTED_ELSEWHERE };
    this.#dispatch.handle(request);
  }

  respond(command: Command, { code, remark, fields, body, onBodyCopied }: Response): void {
    const copy = body === undefined ? null : postable(body instanceof Uint8Array ? [body] : body);
    onBodyCopied?.();
    this.unsentBytes += copy?.length ?? 0;
    garbage.onTraffic((command.body?.length ?? 0) + (copy?.length ?? 0));
    (command as LocalCommand).respond({ code, remark: remark ?? null, fields: fields ?? null, body: copy });
  }

  request({ code }: OutgoingRequest): Promise<Command> {
    const remark = `AMQP clients do not support request ${code}`;
    return Promise.reject(new ResponseError(ResponseCode.REQUEST_CODE_NOT_SUPPORTED, remark));
  }

  notify(): void {}

  /** Does nothing: the connection serves all AMQP clients, and lasts as long as the worker. */
  close(): void {}

  onClose(listener: () => void): void {
    if (this.closed) listener();
    else this.#listeners.push(listener);
  }

  end(): void {
    this.closed = true;
    for (const listener of this.#listeners.splice(0)) listener();
  }
}
