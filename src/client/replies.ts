// SPDX-License-Identifier: Apache-2.0
/** Pending request-reply calls, by correlation ID. */
import { plainBodyOf } from "../protocol/plain_body.ts";
import { parseProperties } from "../protocol/message/properties.ts";
import { pushReplyRequest } from "../protocol/headers/reply.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import type { Handler } from "../remoting/request.ts";
import { RemotingIoError } from "../remoting/errors.ts";

export interface Reply {
  body: Uint8Array;
  properties: ReadonlyMap<string, string>;
}

/** Properties of requests and replies. [RMQ MessageConst] */
export const ReplyProperty = {
  CORRELATION_ID: "CORRELATION_ID",
  REPLY_TO_CLIENT: "REPLY_TO_CLIENT",
  TTL: "TTL",
  MSG_TYPE: "MSG_TYPE",
} as const;

interface Waiting {
  resolve(reply: Reply): void;
  reject(error: Error): void;
  timer: ReturnType<typeof setTimeout>;
}

export class Replies {
  #waiting = new Map<string, Waiting>();

  /** Resolves with the reply; rejects with RemotingIoError after `timeoutMs`. */
  wait(correlationId: string, timeoutMs: number): Promise<Reply> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(
        () => this.fail(correlationId, new RemotingIoError(`no reply within ${timeoutMs} ms`)),
        timeoutMs,
      );
      this.#waiting.set(correlationId, { resolve, reject, timer });
    });
  }

  fail(correlationId: string, error: Error): void {
    this.#take(correlationId)?.reject(error);
  }

  /** Rejects all pending calls. */
  stop(): void {
    for (const id of [...this.#waiting.keys()]) this.fail(id, new RemotingIoError("the producer is stopped"));
  }

  /** Serves PUSH_REPLY_MESSAGE_TO_CLIENT. */
  handler(): [number, Handler] {
    return [RequestCode.PUSH_REPLY_MESSAGE_TO_CLIENT, (request) => {
      const { properties: text, sysFlag } = pushReplyRequest.decode(request.fields);
      const properties = parseProperties(text ?? "");
      const id = properties.get(ReplyProperty.CORRELATION_ID) ?? "";
      const waiting = this.#take(id);
      if (waiting === undefined) {
        return { code: ResponseCode.SYSTEM_ERROR, remark: `no request is waiting for reply ${id}` };
      }
      const { body, problem } = plainBodyOf({ body: Uint8Array.from(request.body ?? []), sysFlag });
      if (body === undefined) waiting.reject(new Error(`cannot read reply ${id}: ${problem}`));
      else waiting.resolve({ body, properties });
      return { code: ResponseCode.SUCCESS };
    }];
  }

  #take(correlationId: string): Waiting | undefined {
    const waiting = this.#waiting.get(correlationId);
    this.#waiting.delete(correlationId);
    if (waiting !== undefined) clearTimeout(waiting.timer);
    return waiting;
  }
}
