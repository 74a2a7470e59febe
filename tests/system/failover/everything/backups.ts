// SPDX-License-Identifier: Apache-2.0
/** One backup schedule on every member, with one location. */
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { Child } from "../../../harness/processes/child.ts";
import { rmqCommand } from "../../../harness/processes/rmq.ts";
import type { Member, Stage } from "./stage.ts";

/** The topic that a restore is searched for. */
const TOPIC = "Ordered";

export class Backups {
  readonly #stage: Stage;
  readonly #location: string;
  #count = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#location = join(stage.directory, "backups");
    mkdirSync(this.#location);
  }

  /** Backs up the next member, whatever state it is in. */
  async step(): Promise<void> {
    const { members } = this.#stage;
    await this.backUp(members[this.#count++ % members.length]);
  }

  async backUp(member: Member): Promise<void> {
    const { site, history } = this.#stage;
    const state = () => site.state().catch(() => undefined);
    const before = await state();
    const startMs = Date.now();
    const args = ["backup", member.disk.store, this.#location];
    const isDone = await this.#store(this.#stage.commandOf(member), args);
    const isOfMaster = before?.masterAddress === this.#stage.serverOf(member).address &&
      before.masterEpoch === (await state())?.masterEpoch;
    history.add({ type: "backup", member: member.name, startMs, isDone, isOfMaster });
  }

  async restore(): Promise<void> {
    const { directory, history } = this.#stage;
    const store = join(directory, "restored");
    const ids: number[] = [];
    const dump = ["dump", store, "--topic", TOPIC, "--log", "--body", "--json"];
    const isRead = await this.#store(rmqCommand(), ["restore", this.#location, store]) &&
      await this.#store(rmqCommand(), dump, (line) => ids.push(Number(JSON.parse(line).body)));
    history.add(
      isRead ? { type: "restored", topic: TOPIC, ids } : { type: "stalled", what: "a restore failed" },
    );
    rmSync(store, { recursive: true, force: true });
  }

  async #store(
    [program, ...first]: string[],
    args: string[],
    onLine?: (line: string) => void,
  ): Promise<boolean> {
    const child = new Child(program, [...first, "store", ...args], { name: args[0] });
    if (onLine) child.onLine(onLine);
    if (await child.ended === "exit code 0") return true;
    this.#stage.history.add({ type: "failed", client: args[0], error: child.tail().slice(-600) });
    return false;
  }
}
