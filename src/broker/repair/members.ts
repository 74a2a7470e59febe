// SPDX-License-Identifier: Apache-2.0
/** GET_LOG_BYTES, at both ends: the members of a set read each other's logs to repair their own. */
import { Buffer } from "node:buffer";
import { logBytesRequest } from "../../protocol/headers/member.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { refused, ResponseError } from "../../protocol/response_error.ts";
import type { Handler } from "../../remoting/request.ts";
import { MasterApi } from "../../requests/master_api.ts";
import { NameServerApi } from "../../requests/name_server_api.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { Replica, Replicas } from "../../store/repair/log_repair.ts";
import type { BrokerContext } from "../context.ts";
import { nameServersAt } from "../registration/name_server_lookup.ts";

const MAX_READ_BYTES = 1 << 20;
const TIMEOUT_MS = 3000;

export function logBytesHandlers(store: MessageStore): [number, Handler][] {
  return [[RequestCode.GET_LOG_BYTES, async ({ fields }) => {
    const { offset, bytes } = logBytesRequest.decode(fields);
    if (offset < 0 || bytes < 1 || bytes > MAX_READ_BYTES) {
      throw refused(`offset must not be negative, and bytes must be from 1 to ${MAX_READ_BYTES}`);
    }
    return { code: ResponseCode.SUCCESS, body: await store.repairs.readForMember(offset, bytes) };
  }]];
}

export class OtherMembers implements Replicas {
  /** Whether a classic master has or had a slave; set once replication is open. */
  hasSlaves = () => false;
  readonly #context: BrokerContext;

  constructor(context: BrokerContext) {
    this.#context = context;
    // A start may fail before any other part has used the client.
    context.onStop(() => context.client.close());
  }

  get areExpected(): boolean {
    const { controllerMode, brokerRole } = this.#context.settings();
    return controllerMode || brokerRole === "SLAVE" || this.hasSlaves();
  }

  async list(): Promise<Replica[]> {
    return (await this.#addresses()).map((address) => (
      { address, read: (offset, bytes) => this.#read(address, offset, bytes) }
    ));
  }

  /** The master comes first, and members that have left come last. Rejects if no name server answers. */
  async #addresses(): Promise<string[]> {
    const { settings, client, address: own } = this.#context;
    const { nameServerLookupUrl: url, nameServerAddresses, brokerName } = settings();
    const nameServers = url === undefined ? nameServerAddresses : await nameServersAt(url);
    const asked = await Promise.allSettled(nameServers.map((address) => {
      const api = NameServerApi.at(client, address, TIMEOUT_MS);
      return Promise.all([api.clusterInfo(), api.absentBrokers()]);
    }));
    const answers = asked.flatMap((one) => one.status === "fulfilled" ? [one.value] : []);
    if (answers.length === 0 && asked.length > 0) throw new Error("no name server answers");
    const registered = answers.flatMap((
      [info],
    ) => [...info.brokerAddrTable.get(brokerName)?.brokerAddrs ?? []])
      .sort(([one], [other]) => one - other).map(([, address]) => address);
    const absent = answers.flatMap(([, brokers]) => brokers).filter(({ name }) => name === brokerName);
    return [...new Set([...registered, ...absent.map(({ address }) => address)])].filter((one) =>
      one !== own()
    );
  }

  async #read(address: string, offset: number, bytes: number): Promise<Buffer> {
    const api = MasterApi.at(this.#context.client, address, TIMEOUT_MS);
    const parts: Uint8Array[] = [];
    for (let done = 0; done < bytes; done += MAX_READ_BYTES) {
      const wanted = Math.min(MAX_READ_BYTES, bytes - done);
      const fields = logBytesRequest.encode({ offset: offset + done, bytes: wanted });
      const part = await api.body(RequestCode.GET_LOG_BYTES, fields).catch((error) => {
        // Apache's brokers and rmq 0.3.0 offer no copy.
        if (error instanceof ResponseError && error.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED) {
          return null;
        }
        throw error;
      });
      if (part !== null) parts.push(part.slice(0, wanted));
      if (part?.length !== wanted) break;
    }
    return Buffer.concat(parts);
  }
}
