// SPDX-License-Identifier: Apache-2.0
/** A consumer group with two members, each a process that runs a client. */
import { type Application, type Consuming, LEASE_MS } from "./clients/application.ts";
import { receiveByGrpc } from "./clients/grpc.ts";
import { receiveByJms } from "./clients/jms.ts";
import { pop, pull } from "./clients/typescript.ts";
import type { Decision, Excuse, Terms } from "./model/excuses.ts";
import { idsIn, parseBody, TOPIC } from "./producers.ts";
import { type Process, sleep } from "./runtime/process.ts";
import type { World } from "./world.ts";

const CLIENTS = {
  pull,
  pop,
  ordered: (application: Application) => pop(application, true),
  broadcast: pop,
  grpc: receiveByGrpc,
  jms: receiveByJms,
};

export type Mode = keyof typeof CLIENTS;

/** A late ack succeeds and changes nothing. A lease can begin five seconds before its response, on a slow disk. */
const IN_TIME_MS = LEASE_MS - 5100;
const RETRY_COUNT = 2;
/** Longer than a handler may take. */
const HANG_MS = 20_000;
/** By then the brokers know that a connection has closed. */
const CLOSE_MS = 100;

interface Member {
  /** Its name in the model. */
  readonly reader: string;
  readonly name: string;
  /** When a broker last sent each message to it. */
  readonly servedMs: Map<number, number>;
  process?: Process | undefined;
  consumer?: Consuming | undefined;
}

export class Group {
  readonly members: readonly Member[];
  /** The ids of the messages that a member has pulled and sent back. */
  readonly failedPulls = new Set<number>();
  #isAway = true;
  /** `reader id` of the messages that have failed once. */
  readonly #failed = new Set<string>();

  constructor(readonly world: World, readonly name: string, public mode: Mode, readonly user?: string) {
    this.members = [1, 2].map((number) => ({
      name: `${name}${number}`,
      reader: mode === "broadcast" ? `${name}${number}` : name,
      servedMs: new Map(),
    }));
    for (const reader of this.readers) {
      world.model.subscribed(reader, {
        topic: TOPIC,
        startsAtFirst: true,
        isOrdered: mode === "ordered",
        maxAttempts: RETRY_COUNT + 1,
      });
    }
  }

  get readers(): string[] {
    return [...new Set(this.members.map(({ reader }) => reader))];
  }

  get creation(): string {
    const broadcast = this.mode === "broadcast" ? " --delivery broadcast --member-timeout 7d" : "";
    const retention = this.world.has("long retention") ? " --dlq-retention 365d" : "";
    // A gRPC client can't say where its group starts.
    const start = this.mode === "grpc" ? " --from first" : "";
    return `group create ${this.name} --replace --retries ${RETRY_COUNT}${broadcast}${retention}${start}`;
  }

  /** Runs in the operator's process. */
  async create(): Promise<void> {
    await this.world.operator.define(this.creation);
    this.world.groups.push(this);
    this.start();
  }

  start(): void {
    this.#isAway = false;
    for (const member of this.members) this.#startMember(member);
  }

  /** Kills the members, and keeps them away until `start`. */
  kill(): void {
    this.#isAway = true;
    for (const { process } of this.members) process?.kill();
  }

  /** Stops a member as on SIGTERM. It starts again. */
  restart({ process, consumer }: Member): void {
    process?.post(() => {
      void consumer?.stop().then(() => process.kill());
      process.after(10_000, () => process.kill());
    });
  }

  beginExcuse(terms: Terms): Excuse {
    return this.world.model.beginExcuse({ ...terms, readers: this.readers });
  }

  /** For a member that reads no responses. */
  beginLosingResponses(decision: Decision = "lost response"): Excuse {
    return this.beginExcuse({
      allows: "early dead letter",
      decision,
      covers: () => true,
      isOnce: true,
    });
  }

  /** Shows the model the dead letters. @returns false if a broker has not answered */
  async listDeadLetters(): Promise<boolean> {
    const answer = await this.world.operator.read(
      `dlq show ${this.name} --all --limit 10000`,
      /no dead letters/,
    );
    if (answer === undefined) return false;
    const listed: { state: string; message: { body: string; storedMs: number } }[] = answer.letters ??
      [];
    const letters = listed.map(({ state, message }) => ({
      id: parseBody(message.body).id,
      storedMs: message.storedMs,
      isResent: state !== "dead",
    }));
    this.world.model.listedDeadLetters(this.readers, letters);
    return true;
  }

  #startMember(member: Member): void {
    if (this.#isAway || member.process !== undefined) return;
    member.process = this.world.spawn(member.name, (process) => {
      member.consumer = CLIENTS[this.mode]({
        world: this.world,
        group: this.name,
        clientId: member.name,
        user: this.user,
        handle: (body, ack) => this.#handle(member, process, body, ack),
      });
      member.consumer.outcome.catch(() => process.kill());
    });
    member.process.onPacket = (packet, servedMs) => {
      for (const id of idsIn(packet)) {
        member.servedMs.set(id, servedMs);
        this.world.model.served(member.reader, id, servedMs);
      }
    };
    member.process.onDeath = () => {
      member.process = member.consumer = undefined;
      this.beginLosingResponses().end(CLOSE_MS);
      this.world.scheduler.after(1500, () => this.#startMember(member));
    };
  }

  async #handle(
    { reader, servedMs }: Member,
    process: Process,
    body: Uint8Array | string,
    ack?: () => Promise<unknown>,
  ): Promise<boolean> {
    const { model, scheduler, isHealing } = this.world;
    if (process.isDead) return false;
    const { id, trouble: planned } = parseBody(body);
    if (!Number.isInteger(id)) model.fail("stray", `${reader} gets a damaged message`);
    const inTimeMs = servedMs.get(id)! + IN_TIME_MS;
    const isFirst = !this.#failed.has(`${reader} ${id}`);
    const trouble = isHealing || !isFirst && (planned === "fails-once" || planned === "hangs")
      ? "none"
      : planned;
    model.delivered(reader, id);
    if (trouble !== "none") this.#failed.add(`${reader} ${id}`);
    await sleep(trouble === "hangs" ? HANG_MS : process.random.between(1, 40));
    if (trouble === "crashes") process.kill();
    if (trouble !== "none") {
      if (this.mode === "pull") this.failedPulls.add(id);
      return false;
    }
    model.consumed(reader, id);
    const isInTime = () => !process.isDead && scheduler.wallMs < inTimeMs && model.skewMs === 0;
    ack?.().then(() => isInTime() && model.confirmed(reader, id), () => {});
    return true;
  }
}
