// SPDX-License-Identifier: Apache-2.0
/** Sets the cluster up, and then keeps changing topics, groups, users and settings with `rmq` commands. */
import type { SeededRandom } from "../../../harness/seeded_random.ts";
import { SET } from "../site.ts";
import { APPLICATION, type Stage } from "./stage.ts";
import { DEDUP_WINDOW_MS, QUEUE_COUNT, STREAMS } from "./streams.ts";

export const GUEST_TOPIC = "Guests";
export const GUEST_GROUP = "guests";
export const GUEST_PASSWORD = "a guest's password";
/** Set-wide keys, which no client notices in the range that they get. */
export const SETTINGS = ["fileReservedTime", "transactionCheckMax", "maxMessageFilterNumForNotification"];

/** So many of each kind exist at a time, so that a member that is away has known those that are deleted. */
const KEPT_COUNT = 4;

export class Administrator {
  /** Users that may send and consume, oldest first. */
  readonly guests: string[] = [];
  readonly revoked: string[] = [];
  readonly #stage: Stage;
  readonly #random: SeededRandom;
  readonly #made = { topic: [] as string[], group: [] as string[] };
  #serial = 0;

  constructor(stage: Stage, random: SeededRandom) {
    this.#stage = stage;
    this.#random = random;
  }

  async setUp(): Promise<void> {
    const stage = this.#stage;
    const { accessKey, secretKey } = APPLICATION;
    await stage.insist(
      "user",
      "create",
      accessKey,
      "--password-file",
      stage.secretFile("shop.secret", secretKey),
    );
    await stage.insist("acl", "allow", accessKey, "--send", "*", "--consume", "*", "--group", "*");
    await stage.insist("topic", "create", GUEST_TOPIC, "--queues", "1");
    await stage.insist("group", "create", GUEST_GROUP);
    for (const { topic, type = "NORMAL", groups } of STREAMS) {
      await stage.insist("topic", "create", topic, "--queues", String(QUEUE_COUNT), "--type", type);
      // JMS and MQTT clients bring their own.
      for (
        const { name, client, options = [] } of groups.filter(({ client }) => /^(remoting|grpc)/.test(client))
      ) {
        await stage.insist("group", "create", name, ...options);
        if (client === "remoting pop") await stage.insist("group", "mode", name, topic, "pop");
      }
    }
    while (this.guests.length < KEPT_COUNT) await this.#addGuest();
  }

  async turnOnDedup(): Promise<void> {
    for (const { topic } of STREAMS.filter(({ storedOnceBy }) => storedOnceBy === "window")) {
      await this.#stage.insist(
        "topic",
        "update",
        topic,
        "--attribute",
        `dedup.window=${DEDUP_WINDOW_MS / 1000}s`,
      );
      this.#stage.history.add({ type: "window", topic, windowMs: DEDUP_WINDOW_MS });
    }
  }

  /** Makes the next change. Any of them may fail, and is not repeated. */
  async step(): Promise<void> {
    const steps = [
      () => this.#replaceGuest(),
      () => this.#replace("topic", "queues"),
      () => this.#changeSetting(),
      () => this.#replace("group", "retries"),
    ];
    await steps[this.#random.between(0, steps.length - 1)]();
  }

  async #replace(kind: "topic" | "group", option: string): Promise<void> {
    const made = this.#made[kind];
    const name = `scratch-${++this.#serial}`;
    const value = String(this.#random.between(1, 4));
    if (await this.#order(`${kind} ${name} ${option}`, value, kind, "create", name, `--${option}`, value)) {
      made.push(name);
    }
    if (made.length <= KEPT_COUNT) return;
    const oldest = made.shift()!;
    await this.#order(`${kind} ${oldest} ${option}`, null, kind, "delete", oldest, "--yes");
  }

  async #changeSetting(): Promise<void> {
    const key = SETTINGS[this.#random.between(0, SETTINGS.length - 1)];
    const value = String(this.#random.between(100, 160));
    await this.#order(
      `setting ${key}`,
      value,
      "broker",
      "config",
      "set",
      "-b",
      SET.brokerName,
      `${key}=${value}`,
    );
  }

  async #replaceGuest(): Promise<void> {
    if (this.guests.length >= KEPT_COUNT) await this.#revoke(this.guests.shift()!);
    await this.#addGuest();
  }

  async #addGuest(): Promise<void> {
    const user = `guest-${++this.#serial}`;
    const password = ["--password-file", this.#stage.secretFile("guest.secret", GUEST_PASSWORD)];
    const rights = ["--send", GUEST_TOPIC, "--consume", GUEST_TOPIC, "--group", GUEST_GROUP];
    if (!await this.#order(`user ${user} status`, "enable", "user", "create", user, ...password)) return;
    if (await this.#order(`rules ${user} count`, "2", "acl", "allow", user, ...rights)) {
      this.guests.push(user);
    }
  }

  async #revoke(user: string): Promise<void> {
    const ways = [
      () => this.#order(`user ${user} status`, "disable", "user", "update", user, "--status", "disable"),
      () => this.#order(`rules ${user} count`, null, "acl", "delete", user, "--yes"),
      () => this.#deleteUser(user),
    ];
    if (!await ways[this.#random.between(0, ways.length - 1)]()) return;
    this.#stage.history.add({ type: "revoked", user });
    this.revoked.push(user);
  }

  async #deleteUser(user: string): Promise<boolean> {
    const startMs = Date.now();
    const isDone = await this.#order(`user ${user} status`, null, "user", "delete", user, "--yes");
    this.#stage.history.add({ type: "order", row: `rules ${user} count`, value: null, startMs, isDone });
    return isDone;
  }

  async #order(row: string, value: string | null, ...command: string[]): Promise<boolean> {
    const { history } = this.#stage;
    const startMs = Date.now();
    const { status, err } = await this.#stage.rmq(...command);
    if (status !== 0) {
      history.add({ type: "failed", client: "administrator", error: `${command.join(" ")}: ${err}` });
    }
    history.add({ type: "order", row, value, startMs, isDone: status === 0 });
    return status === 0;
  }
}
