// SPDX-License-Identifier: Apache-2.0
/**
 * GET_TABLE_FILE, at both ends. A broker whose start finds a table unreadable, or all of them gone, takes the
 * files of another member and starts again. It prefers the master. Without one it takes the newest
 * version, and every member must answer, because any may have the latest change.
 */
import { join } from "node:path";
import { promisify } from "node:util";
import { gunzipSync, gzip } from "node:zlib";
import { getLogger } from "@logtape/logtape";
import { messageOf } from "../../base/message_of.ts";
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { MalformedError } from "../../protocol/header.ts";
import { tableFileRequest } from "../../protocol/headers/member.ts";
import { encodeJson, parseJsonObject } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { refused } from "../../protocol/response_error.ts";
import type { Handler } from "../../remoting/request.ts";
import { MasterApi } from "../../requests/master_api.ts";
import { isMediumError } from "../../store/files/files.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { Replica } from "../../store/repair/log_repair.ts";
import type { BrokerContext } from "../context.ts";
import type { Groups } from "../groups/groups.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import { ConfigFileError } from "../state/json_file.ts";
import type { Topics } from "../topics/topics.ts";
import type { OtherMembers } from "./members.ts";

const logger = getLogger(["rmq", "broker"]);

const TOPICS = "topics.json";
const GROUPS = "subscriptionGroup.json";
const OFFSETS = ["consumerOffset.json", "lmqConsumerOffset.json"];
/** The files of `config` that slaves keep up to date. */
const TABLES = [
  ...OFFSETS,
  GROUPS,
  "delayOffset.json",
  "messageRequestMode.json",
  "quotas.json",
  "timermetrics",
  "topicQueueMapping.json",
  TOPICS,
];
const MAX_TABLE_BYTES = 512 << 20;
/** Holds several records' heads, or one record's unique key. */
const COMPARED_BYTES = 64 << 10;

interface TableSources extends Pick<BrokerContext, "files" | "directory"> {
  readonly topics: Pick<Topics, "flush">;
  readonly groups: Pick<Groups, "flush">;
  readonly offsets: Pick<ConsumerOffsets, "flush">;
}

export function tableFileHandlers(
  { files, directory, topics, groups, offsets }: TableSources,
): [number, Handler][] {
  return [[RequestCode.GET_TABLE_FILE, async ({ fields }) => {
    const { name } = tableFileRequest.decode(fields);
    if (!TABLES.includes(name)) throw refused(`the name must be one of ${TABLES.join(", ")}`);
    // The latest changes of these tables may be in a journal.
    if (name === TOPICS) topics.flush();
    else if (name === GROUPS) groups.flush();
    else if (OFFSETS.includes(name)) await offsets.flush(true);
    const path = join(directory, name);
    if (files.stat(path) === undefined) return { code: ResponseCode.SUCCESS };
    return { code: ResponseCode.SUCCESS, body: await promisify(gzip)(files.read(path)) };
  }]];
}

/** Serves one attempt to start. */
export class TableRepair {
  readonly #context: BrokerContext;
  readonly #members: OtherMembers;
  readonly #repaired: readonly string[];
  readonly #hadNoTables: boolean;
  /** Without content, the table is empty: the master has never had to write it. */
  readonly #fetched = new Map<string, { address: string; content?: Uint8Array }>();
  #store: MessageStore | undefined;

  /** @param repaired the tables that earlier attempts have fetched, which are not fetched again */
  constructor(context: BrokerContext, members: OtherMembers, repaired: readonly string[] = []) {
    this.#context = context;
    this.#members = members;
    this.#repaired = repaired;
    this.#hadNoTables = !context.files.list(context.directory).some((name) =>
      TABLES.includes(name.replace(/\.bak$/, ""))
    );
  }

  /** @throws if the store has messages but no tables, and another member has them */
  async onStoreOpen(store: MessageStore): Promise<void> {
    this.#store = store;
    store.repairs.tableRepairCount = this.#repaired.length;
    if (!this.#hadNoTables || store.maxPhysicalOffset === store.minPhysicalOffset) return;
    await this.#fetch(TABLES);
    if (this.#fetched.size > 0) throw new Error(`${this.#context.directory} had lost its tables`);
  }

  /** Call when the start has failed, before its parts are stopped. */
  async onFailure(error: unknown): Promise<void> {
    if (!(error instanceof ConfigFileError)) return;
    // A file that this process may not open can be intact.
    if (!(error.cause instanceof MalformedError) && !isMediumError(error.cause)) return;
    await this.#fetch(TABLES.filter((name) => error.path === join(this.#context.directory, name)));
  }

  /** Call once the parts are stopped, which save their tables. @returns the tables written @throws I/O errors */
  write(): string[] {
    const { files, directory } = this.#context;
    for (const [name, { address, content }] of this.#fetched) {
      const path = join(directory, name);
      if (content !== undefined) files.replace(path, content);
      else for (const damaged of [`${path}.bak`, path]) files.remove(damaged);
      logger.warn("{path} was damaged or missing; repaired from {address}", { path, address });
    }
    return [...this.#fetched.keys()];
  }

  /** Fetches all that the members have, or nothing. */
  async #fetch(wanted: readonly string[]): Promise<void> {
    const names = wanted.filter((name) => !this.#repaired.includes(name));
    if (names.length === 0) return;
    try {
      const { sources, master } = await this.#sources();
      for (const name of names) {
        const copies = await Promise.all(sources.map(({ address }) => this.#copyAt(address, name)));
        const [newest] = copies.filter((copy) => copy !== undefined).sort((a, b) => b.version - a.version);
        if (newest !== undefined) this.#fetched.set(name, newest);
        else if (master !== undefined && !this.#hadNoTables) this.#fetched.set(name, { address: master });
      }
    } catch (error) {
      this.#fetched.clear();
      logger.error("{names} can't be fetched from the other members: {error}", {
        names: names.join(", "),
        error: messageOf(error),
      });
    }
  }

  async #sources(): Promise<{ sources: Replica[]; master?: string }> {
    const members = await this.#members.list();
    if (members.length > 0 && await this.#apiAt(members[0].address).isMaster()) {
      return { sources: [members[0]], master: members[0].address };
    }
    const haveSameLog = await Promise.all(members.map((member) => this.#hasSameLog(member)));
    return { sources: members.filter((_, index) => haveSameLog[index]) };
  }

  /** The offsets of a slave that has diverged would skip messages here. Only the topics are read before the log. */
  async #hasSameLog({ address, read }: Replica): Promise<boolean> {
    const { maxOffset } = await this.#apiAt(address).log();
    const store = this.#store;
    if (store === undefined) return maxOffset > 0;
    const endOffset = Math.min(maxOffset, store.writtenOffset);
    const bytes = Math.min(COMPARED_BYTES, (endOffset - 1) % store.logFileBytes + 1);
    const own = await store.repairs.readForMember(endOffset - bytes, bytes);
    return own.length > 0 && own.equals(await read(endOffset - bytes, bytes));
  }

  async #copyAt(address: string, name: string) {
    const body = await this.#apiAt(address).body(
      RequestCode.GET_TABLE_FILE,
      tableFileRequest.encode({ name }),
    );
    if (!body?.length) return undefined;
    const file = gunzipSync(body, { maxOutputLength: MAX_TABLE_BYTES });
    // The mark vouches for a journal in that member's log, which this one may not have yet.
    const { deliveryMark, ...table } = parseJsonObject(file);
    const content = deliveryMark === undefined ? file : encodeJson(table);
    return { address, content, version: DataVersion.fromJson(table.dataVersion).counter };
  }

  #apiAt(address: string): MasterApi {
    return MasterApi.at(this.#context.client, address);
  }
}
