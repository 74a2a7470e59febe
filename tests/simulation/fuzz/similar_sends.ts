// SPDX-License-Identifier: Apache-2.0
/** Senders whose messages differ a little from one to the next, as those of applications do. */
import { Buffer } from "node:buffer";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { encodeBatch } from "../../../src/protocol/batch_body.ts";
import { encodeProperties } from "../../../src/protocol/message/properties.ts";
import type { SeededRandom } from "../../harness/seeded_random.ts";

/** A message as its producer sent it. */
export interface Sent {
  readonly topic: string;
  readonly queueId: string;
  readonly flag: string;
  readonly born: string;
  readonly port: number;
  readonly properties: Readonly<Record<string, string>>;
}

export class Sender {
  #fields: Record<string, string>;
  #properties: Record<string, string> = { UNIQ_KEY: "", WAIT: "true" };
  readonly #order: number;
  #opaque = 0;
  /** The messages of each request, by its `opaque`. */
  readonly asked = new Map<number, readonly string[]>();

  /** @param sent receives each message by its number, which its body repeats */
  constructor(
    readonly port: number,
    readonly random: SeededRandom,
    readonly topics: readonly string[],
    readonly sent: Map<string, Sent>,
  ) {
    this.#order = random.between(0, 2);
    this.#fields = {
      a: `group_${port}`,
      b: topics[random.between(0, topics.length - 1)],
      c: "TBW102",
      d: "4",
      e: "0",
      f: "0",
      g: "1600000000000",
      h: "0",
      i: "",
      j: "0",
      k: "false",
      m: "false",
    };
  }

  /** The next frame, slightly different from the last. */
  next(): Buffer {
    const { random } = this;
    const id = `${this.sent.size}`.padStart(8, "0");
    const fields = this.#fields = { ...this.#fields };
    const properties = this.#properties = { ...this.#properties };
    fields.e = `${random.between(0, 3)}`;
    fields.g = `16000000${random.between(10000, 99999)}`;
    properties.UNIQ_KEY = `7F0000010000000000000000${id}`;
    if (random.next() < 0.3) this.#changeOne(fields, properties);
    const kind = random.next();
    if (kind < 0.1) return this.#batch(id);
    if (kind < 0.15) return this.#pull();
    fields.i = encodeProperties(Object.entries(properties));
    if (random.next() < 0.05) fields.i = fields.i.slice(0, -1);
    this.#note(id, properties, fields.h);
    const body = Buffer.alloc(random.next() < 0.1 ? random.between(8, 40_000) : random.between(8, 400), id);
    if (kind < 0.2) return this.#frame(RequestCode.SEND_MESSAGE, longNames(fields), body, [id]);
    return this.#frame(RequestCode.SEND_MESSAGE_V2, fields, body, [id]);
  }

  #changeOne(fields: Record<string, string>, properties: Record<string, string>): void {
    const { random, topics } = this;
    const letter = String.fromCharCode(random.between(0x61, 0x7a));
    switch (random.between(0, 11)) {
      case 0:
        properties.TAGS = letter;
        break;
      case 1:
        properties.colour = letter.repeat(random.between(1, 3));
        break;
      case 2:
        fields.h = `${random.between(0, 11)}`;
        break;
      case 3:
        fields.b = topics[random.between(0, topics.length - 1)];
        break;
      case 4:
        properties.KEYS = `${letter} k`;
        break;
      case 5:
        properties.WAIT = properties.WAIT === "true" ? "false" : "true";
        break;
      case 6:
        properties.quoted = `"\\${letter}`;
        break;
      case 7:
        properties.wide = random.next() < 0.5 ? "\u00e9" : letter;
        break;
      case 8:
        delete properties.TAGS;
        delete properties.wide;
        delete properties.quoted;
        break;
      case 9:
        // Escaped, the first one takes as many bytes as what it stands for.
        if (random.next() < 0.5) properties.UNIQ_KEY = `${properties.UNIQ_KEY.slice(0, -2)}"`;
        else properties.UNIQ_KEY += letter;
        break;
      case 10:
        properties.__SHARDINGKEY = letter;
        break;
      default:
        fields.n = `broker-${letter}`;
    }
  }

  #note(id: string, properties: Readonly<Record<string, string>>, flag: string): void {
    const { b: topic, e: queueId, g: born } = this.#fields;
    this.sent.set(id, { topic, queueId, flag, born, port: this.port, properties: { ...properties } });
  }

  #batch(first: string): Buffer {
    const { random } = this;
    const ids: string[] = [];
    const parts = Array.from({ length: random.between(1, 4) }, (_, index) => {
      const id = index === 0 ? first : `${this.sent.size}`.padStart(8, "0");
      ids.push(id);
      const properties = { TAGS: `t${index}`, UNIQ_KEY: `K${id}` };
      this.#note(id, properties, `${index}`);
      return {
        flag: index,
        body: Buffer.alloc(random.between(8, 400), id),
        properties: encodeProperties(Object.entries(properties)),
      };
    });
    const fields = { ...this.#fields, i: "WAIT\u0001true\u0002", m: "true" };
    return this.#frame(
      random.next() < 0.8 ? RequestCode.SEND_BATCH_MESSAGE : RequestCode.SEND_MESSAGE_V2,
      fields,
      encodeBatch(parts),
      ids,
    );
  }

  #pull(): Buffer {
    const { random, topics } = this;
    return this.#frame(RequestCode.PULL_MESSAGE, {
      consumerGroup: "g",
      topic: topics[random.between(0, topics.length - 1)],
      queueId: `${random.between(0, 3)}`,
      queueOffset: `${random.between(0, 40)}`,
      maxMsgNums: "8",
      sysFlag: "4",
      commitOffset: "0",
      suspendTimeoutMillis: "0",
      subscription: "*",
      subVersion: "0",
    });
  }

  #frame(
    code: number,
    extFields: Record<string, string>,
    body: Uint8Array = new Uint8Array(0),
    ids: readonly string[] = [],
  ): Buffer {
    this.#opaque += this.random.next() < 0.9 ? 1 : 1000;
    this.asked.set(this.#opaque, ids);
    const members = {
      code,
      extFields,
      flag: 0,
      language: "JAVA",
      opaque: this.#opaque,
      serializeTypeCurrentRPC: "JSON",
      version: 493,
    };
    const { language, version, opaque, flag } = members;
    const orders = [members, { code, language, version, opaque, flag, extFields }, {
      code,
      opaque,
      flag,
      extFields,
    }];
    const header = Buffer.from(JSON.stringify(orders[this.#order]));
    const frame = Buffer.concat([Buffer.alloc(8), header, body]);
    frame.writeInt32BE(frame.length - 4, 0);
    frame.writeInt32BE(header.length, 4);
    return frame;
  }
}

const V1: Record<string, string> = {
  a: "producerGroup",
  b: "topic",
  c: "defaultTopic",
  d: "defaultTopicQueueNums",
  e: "queueId",
  f: "sysFlag",
  g: "bornTimestamp",
  h: "flag",
  i: "properties",
  j: "reconsumeTimes",
  k: "unitMode",
  m: "batch",
};

function longNames(fields: Record<string, string>): Record<string, string> {
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [V1[name] ?? name, value]));
}
