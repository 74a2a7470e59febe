// SPDX-License-Identifier: Apache-2.0
/** A client that writes single frames, for what rhea can't or won't send. It uses channel 0. */
import { Buffer } from "node:buffer";
import { connect, type Socket } from "node:net";
import rhea from "rhea";
import {
  AMQP_HEADER,
  encodeFrame,
  type Frame,
  FrameInput,
  performatives,
} from "../../../src/amqp/wire/frames.ts";
import { coordinator, encodeSource, encodeTarget } from "../../../src/amqp/wire/terminus.ts";
import { Code, describedList, encode, NULL, type Typed, types } from "../../../src/amqp/wire/values.ts";
import { parseAddress } from "../../../src/remoting/host_address.ts";
import { until } from "../../harness/until.ts";

export const WINDOWS = { incoming_window: 1 << 30, outgoing_window: 1 << 30, next_outgoing_id: 0 };
const PIECE_BYTES = 60_000;

export class RawClient {
  readonly socket: Socket;
  /** Those that `next` has not taken. */
  readonly frames: Frame[] = [];
  header: Buffer | undefined;
  isClosed = false;
  #lastDeliveryId = -1;

  constructor(address: string) {
    const input = new FrameInput();
    this.socket = connect(parseAddress(address)).setNoDelay().on("error", () => {}).on(
      "close",
      () => this.isClosed = true,
    );
    this.socket.on("data", (chunk: Buffer) => {
      input.add(chunk);
      if ((this.header ??= input.takeProtocolHeader()) === undefined) return;
      for (let frame; (frame = input.takeFrame());) this.frames.push(frame);
    });
  }

  /** Opens the connection and a session. */
  begin(open: object = {}, begin: object = {}): this {
    this.socket.write(AMQP_HEADER);
    this.write("open", { container_id: "raw", ...open });
    return this.write("begin", { ...WINDOWS, ...begin });
  }

  write(name: string, fields: object): this {
    this.socket.write(encodeFrame(0, performatives[name](fields)));
    return this;
  }

  /** @param first the delivery id of a disposition */
  async next(name: string, first?: number): Promise<Frame> {
    const find = () =>
      this.frames.findIndex((frame) =>
        frame.name === name && (first === undefined || frame.fields.first === first)
      );
    await until(() => find() >= 0);
    return this.frames.splice(find(), 1)[0];
  }

  /** The condition and description of the broker's close. */
  async closeError(): Promise<string> {
    const { error } = (await this.next("close")).fields;
    return `${error.condition} ${error.description}`;
  }

  /** @param address undefined for a transaction coordinator */
  async producer(handle: number, address?: string): Promise<void> {
    const target = address === undefined ? coordinator() : encodeTarget({ address, isDynamic: false });
    this.write("attach", { name: `link-${handle}`, handle, role: false, target, initial_delivery_count: 0 });
    await this.next("flow");
  }

  consumer(handle: number, address: string, credit: number, windows: object = WINDOWS): this {
    this.write("attach", { name: `link-${handle}`, handle, role: true, source: encodeSource({ address }) });
    return this.write("flow", { ...windows, handle, delivery_count: 0, link_credit: credit });
  }

  /** @param isComplete false leaves the delivery without its last frame */
  transfer(handle: number, payload: Buffer, state: Typed = NULL, isComplete = true): void {
    const id = ++this.#lastDeliveryId;
    for (let at = 0; at < payload.length; at += PIECE_BYTES) {
      const piece = payload.subarray(at, at + PIECE_BYTES);
      const more = !isComplete || at + PIECE_BYTES < payload.length;
      const fields = performatives.transfer({ handle, delivery_id: id, delivery_tag: Buffer.of(id), more });
      fields.value[7] = state;
      this.socket.write(Buffer.concat([encodeFrame(0, fields, piece.length), piece]));
    }
  }

  /** The next outcome: "accepted", or the condition and description of a rejection. */
  async outcome(deliveryId?: number): Promise<string> {
    let { state } = (await this.next("disposition", deliveryId)).fields;
    if (state.descriptor.value === Code["amqp:transactional-state:list"]) state = state.value[1];
    return state.value[0]?.value.slice(0, 2).join(" ") ?? "accepted";
  }

  /** @returns the id */
  async declare(handle: number): Promise<Buffer> {
    this.transfer(handle, command(describedList(Code["amqp:declare:list"], [])));
    return (await this.next("disposition", this.#lastDeliveryId)).fields.state.value[0].value;
  }

  /** @returns the delivery id */
  commit(handle: number, id: Buffer, isRollback = false): number {
    const fields = [types.wrap_binary(id), types.wrap_boolean(isRollback)];
    this.transfer(handle, command(describedList(Code["amqp:discharge:list"], fields)));
    return this.#lastDeliveryId;
  }
}

export function command(value: Typed): Buffer {
  const section = Buffer.of(0, types.SmallUlong.typecode, Code["amqp:amqp-value:*"]);
  return Buffer.concat([section, encode([value])]);
}

export const encoded = (message: object): Buffer => rhea.message.encode(message);
