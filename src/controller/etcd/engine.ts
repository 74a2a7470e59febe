// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import type { Engine, Entry } from "../engine.ts";
import type { EtcdCluster } from "./cluster.ts";
import type { EtcdBody } from "./gateway.ts";

const encode = (text: string) => Buffer.from(text).toString("base64");
const decode = (base64 = "") => Buffer.from(base64, "base64").toString();

/** A write makes every member of etcd sync its disk, so few renewals try one. */
const RENEWALS_PER_PROBE = 10;

/** The keys of one controller group in etcd, under `/rmq/<group>/`. All reads are linearizable. */
export class EtcdEngine implements Engine {
  readonly #etcd: Pick<EtcdCluster, "call">;
  readonly #prefix: string;
  #renewalsUntilProbe = 0;

  constructor(etcd: Pick<EtcdCluster, "call">, group: string) {
    this.#etcd = etcd;
    this.#prefix = `/rmq/${group}/`;
  }

  async read(keys: readonly string[]): Promise<Entry[]> {
    const { body } = await this.#etcd.call("kv/txn", { success: keys.map((key) => this.#range(key)) });
    if (body.responses?.length !== keys.length) throw new Error("etcd answered a read incompletely");
    return this.#entries(body);
  }

  async swap(key: string, revision: string, value: string): Promise<boolean> {
    const { body, wasRepeated } = await this.#etcd.call("kv/txn", {
      compare: [{ key: this.#key(key), target: "MOD", result: "EQUAL", mod_revision: revision }],
      success: [{ request_put: { key: this.#key(key), value: encode(value) } }],
      failure: [this.#range(key)],
    });
    if (body.succeeded || !wasRepeated) return body.succeeded === true;
    // The comparison may have failed against another copy of this very call.
    if (this.#entries(body)[0]?.value === value) return true;
    throw new Error("etcd was slow, and the outcome of a write is unknown");
  }

  async grant(ttlSeconds: number): Promise<string> {
    const { body } = await this.#etcd.call("lease/grant", { TTL: ttlSeconds });
    if (typeof body.ID !== "string") throw new Error("etcd granted no lease");
    return body.ID;
  }

  /** A full etcd still renews leases and answers reads, but an election needs a write. */
  async renew(lease: string): Promise<boolean> {
    const [{ body }] = await Promise.all([
      this.#etcd.call("lease/keepalive", { ID: lease }),
      this.#renewalsUntilProbe > 0 ? undefined : this.#tryWrite(),
    ]);
    this.#renewalsUntilProbe = (this.#renewalsUntilProbe || RENEWALS_PER_PROBE) - 1;
    return Number(body.TTL) > 0;
  }

  async put(key: string, value: string, lease: string): Promise<void> {
    await this.#etcd.call("kv/put", { key: this.#key(key), value: encode(value), lease });
  }

  async revoke(lease: string): Promise<void> {
    await this.#etcd.call("lease/revoke", { ID: lease });
  }

  /** etcd checks quorum, space and rights as for any write. The comparison fails, so its history does not grow. */
  async #tryWrite(): Promise<void> {
    const key = this.#key("probe");
    await this.#etcd.call("kv/txn", {
      compare: [{ key, target: "MOD", result: "LESS", mod_revision: "0" }],
      success: [{ request_put: { key } }],
    });
  }

  #key(key: string): string {
    return encode(this.#prefix + key);
  }

  /** "0" is the character after "/". */
  #range(key: string) {
    const end = key.endsWith("/") && { range_end: this.#key(`${key.slice(0, -1)}0`) };
    return { request_range: { key: this.#key(key), ...end } };
  }

  #entries(body: EtcdBody): Entry[] {
    return (body.responses ?? []).flatMap(({ response_range }) => response_range?.kvs ?? []).map((kv) => ({
      key: decode(kv.key).slice(this.#prefix.length),
      value: decode(kv.value),
      revision: kv.mod_revision,
    }));
  }
}
