// SPDX-License-Identifier: Apache-2.0
/** A logical queue of a static topic, for the duration of one request to its leader. */
import type { MappingItem } from "../../../protocol/bodies/topic_queue_mapping.ts";
import type { Fields } from "../../../protocol/header.ts";
import { offsetResponse } from "../../../protocol/headers/offset.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import type { Response } from "../../../remoting/command.ts";

/** The response of a physical queue. */
export interface PhysicalResponse extends Response {
  /** A slave's queue may end before its master's. */
  readonly isFromSlave: boolean;
}

/** Sends a request to the physical queue of an item, on this broker or another. Adds topic and queue id. */
export type AskPhysical = (item: MappingItem, code: number, fields?: Fields) => Promise<PhysicalResponse>;

export class LogicalQueue {
  /** The items that can be read, oldest first; never empty. */
  readonly items: readonly MappingItem[];
  /** Takes new messages. It is not in `items` before its logical offset is decided. */
  readonly leader: MappingItem;

  constructor(history: readonly MappingItem[], readonly ask: AskPhysical) {
    this.leader = history.at(-1)!;
    this.items = history.filter(({ logicOffset }) => logicOffset >= 0);
  }

  /** The item that holds a logical offset; the first one for an offset before it. */
  itemAt(offset: number): MappingItem {
    return this.items.findLast(({ logicOffset }) => logicOffset <= offset) ?? this.items[0];
  }

  /** The response of a physical queue to a request that must succeed. @throws ResponseError */
  async call(item: MappingItem, code: number, fields?: Fields): Promise<Response> {
    const response = await this.ask(item, code, fields);
    if (response.code !== ResponseCode.SUCCESS) throw new ResponseError(response.code, response.remark ?? "");
    return response;
  }

  /** A physical offset. @throws ResponseError */
  async offsetOf(item: MappingItem, code: number, fields?: Fields): Promise<number> {
    return offsetResponse.decode((await this.call(item, code, fields)).fields ?? null).offset;
  }
}

export function logicalOffset({ logicOffset, startOffset }: MappingItem, physicalOffset: number): number {
  return logicOffset + Math.max(0, physicalOffset - startOffset);
}

export function physicalOffset({ logicOffset, startOffset }: MappingItem, logicalOffset: number): number {
  return startOffset + Math.max(0, logicalOffset - logicOffset);
}
