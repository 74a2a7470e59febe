// SPDX-License-Identifier: Apache-2.0
/**
 * The request mode (pull or pop) per group and topic, in `config/messageRequestMode.json`. A change is
 * durable when the call returns. [RMQ MessageRequestModeManager]
 */
import {
  type GroupRequestMode,
  requestModesFromJson,
  requestModesToJson,
} from "../../protocol/bodies/request_mode.ts";
import { stringifyJson } from "../../protocol/java_json.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { JsonFile } from "../state/json_file.ts";

/** Only existing groups and topics are accepted, but there can be many pairs. */
const MAX_ENTRIES = 100_000;

export class RequestModes {
  #file: JsonFile;
  #modes = new Map<string, GroupRequestMode>();

  /** @throws ConfigFileError */
  constructor(file: JsonFile) {
    this.#file = file;
    for (const mode of file.load(requestModesFromJson) ?? []) this.#modes.set(keyOf(mode), mode);
  }

  get(topic: string, consumerGroup: string): GroupRequestMode | undefined {
    return this.#modes.get(keyOf({ topic, consumerGroup }));
  }

  /** @throws ResponseError if the write fails; the table is then unchanged */
  set(mode: GroupRequestMode): void {
    const key = keyOf(mode);
    const before = this.#modes.get(key);
    if (before === undefined && this.#modes.size >= MAX_ENTRIES) {
      throw new ResponseError(
        ResponseCode.SYSTEM_ERROR,
        `too many request modes: the limit is ${MAX_ENTRIES}`,
      );
    }
    this.#modes.set(key, mode);
    try {
      this.#file.write(this.toJson());
    } catch (error) {
      if (before === undefined) this.#modes.delete(key);
      else this.#modes.set(key, before);
      throw error;
    }
  }

  /** Replaces a slave's table with its master's. @throws ResponseError if the write fails */
  adopt(modes: Iterable<GroupRequestMode>): void {
    const table = new Map([...modes].map((mode) => [keyOf(mode), mode]));
    const json = requestModesToJson(table.values());
    if (stringifyJson(json) === stringifyJson(this.toJson())) return;
    this.#file.write(json);
    this.#modes = table;
  }

  /** The table as it is saved and sent to slaves. */
  toJson(): Record<string, unknown> {
    return requestModesToJson(this.#modes.values());
  }
}

function keyOf({ topic, consumerGroup }: { topic: string; consumerGroup: string }): string {
  return `${topic}@${consumerGroup}`;
}
