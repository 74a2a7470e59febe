// SPDX-License-Identifier: Apache-2.0
/**
 * The request mode (pull or pop) per group and topic, in `config/messageRequestMode.json`. A change is
 * durable when the call returns. [RMQ MessageRequestModeManager]
 */
import type { JsonObject } from "../../protocol/bodies/json_fields.ts";
import {
  type GroupRequestMode,
  requestModesFromJson,
  requestModesToJson,
} from "../../protocol/bodies/request_mode.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { JsonFile } from "../state/json_file.ts";
import { ReplicatedTable, type TableDefinition } from "../state/replicated_table.ts";

/** Only existing groups and topics are accepted, but there can be many pairs. */
const MAX_ENTRIES = 100_000;

type Modes = ReadonlyMap<string, GroupRequestMode>;

const DEFINITION: TableDefinition<Modes> = {
  what: "message request modes",
  empty: new Map(),
  decode: modesFromJson,
  encode: (modes) => requestModesToJson(modes.values()),
  fetch: async (master) => modesFromJson(await master.messageRequestModes()),
};

export class RequestModes extends ReplicatedTable<Modes> {
  /** @throws ConfigFileError */
  constructor(file: JsonFile) {
    super(file, DEFINITION);
  }

  get(topic: string, consumerGroup: string): GroupRequestMode | undefined {
    return this.value.get(keyOf({ topic, consumerGroup }));
  }

  /** @throws ResponseError if the write fails; the table is then unchanged */
  set(mode: GroupRequestMode): void {
    const modes = new Map(this.value).set(keyOf(mode), mode);
    if (modes.size > this.value.size && modes.size > MAX_ENTRIES) {
      throw new ResponseError(
        ResponseCode.SYSTEM_ERROR,
        `too many request modes: the limit is ${MAX_ENTRIES}`,
      );
    }
    this.replace(modes);
  }
}

function modesFromJson(json: JsonObject): Modes {
  return new Map([...requestModesFromJson(json)].map((mode) => [keyOf(mode), mode]));
}

function keyOf({ topic, consumerGroup }: { topic: string; consumerGroup: string }): string {
  return `${topic}@${consumerGroup}`;
}
