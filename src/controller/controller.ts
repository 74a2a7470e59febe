// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import type { Timer } from "../base/loop/clock.ts";
import { messageOf } from "../base/message_of.ts";
import type { ReplicasInfo } from "../protocol/bodies/replicas_info.ts";
import type { HandlerTable } from "../remoting/request.ts";
import { Announcer, type Notifier } from "./announcer.ts";
import { review } from "./elections.ts";
import { controllerHandlers, type EngineMembers, type GroupStatus, type Naming } from "./handlers.ts";
import { Heartbeats, TICK_MS } from "./heartbeats.ts";
import { describe, hasMembers } from "./membership.ts";
import { PreferredMasters } from "./preferred_masters.ts";
import { Presence } from "./presence.ts";
import { SetRecords, type SetsOptions, type Snapshot } from "./sets.ts";
import { type KnownView, sightingOf } from "./view.ts";

const logger = getLogger(["rmq", "controller"]);

/** Poll interval while all sets are healthy. A lost broker, or a new epoch in a heartbeat, triggers a poll at once. */
const HEALTHY_POLL_MS = 10_000;

export interface ControllerOptions extends SetsOptions, Naming {
  readonly notifier: Notifier;
  readonly engineMembers?: EngineMembers;
  /** Default 0: masters don't return to their preferred members. */
  readonly preferredMasterDelayMs?: number;
}

export interface ControllerStatus extends GroupStatus {
  /** When the engine last answered, on the monotonic clock. */
  readonly reachedMs: number;
  readonly sets: ReadonlyMap<string, ReplicasInfo>;
}

/**
 * A controller without sockets or state of its own. Any number of them can share an engine: there is no leader,
 * because of two that decide at once only one can store its decision.
 */
export class Controller {
  readonly handlers: HandlerTable;
  readonly #options: ControllerOptions;
  readonly #heartbeats: Heartbeats;
  readonly #presence: Presence;
  readonly #sets: SetRecords;
  readonly #announcer: Announcer;
  readonly #preferred: PreferredMasters;
  /** The error last logged for each set. */
  #failures = new Map<string, string>();
  #status: ControllerStatus;
  readonly #timer: Timer;
  #running: Promise<void> | undefined;
  #isDue = false;
  /** Until this monotonic time, a round only keeps the lease and the report up to date. */
  #nextPollMs = 0;
  #hasFailed = false;
  #isStopped = false;

  constructor(options: ControllerOptions) {
    const { clock, engine, address, notifier } = options;
    this.#options = options;
    this.#status = {
      problem: "the controller is starting",
      controllers: [address],
      reachedMs: clock.monotonicMs(),
      sets: new Map(),
    };
    this.#heartbeats = new Heartbeats(clock, () => {
      this.#nextPollMs = 0;
      this.#wake();
    });
    this.#presence = new Presence(engine, clock, this.#heartbeats, address);
    this.#announcer = new Announcer(notifier);
    this.#preferred = new PreferredMasters(clock, options.preferredMasterDelayMs ?? 0);
    this.#sets = new SetRecords(options, this.#heartbeats, this.#presence, (view, record) => {
      this.#nextPollMs = 0;
      if (!this.#isStopped) this.#announcer.see({ ...view, record }, view.record);
    });
    this.handlers = controllerHandlers(
      this.#sets,
      this.#heartbeats,
      options,
      () => this.#status,
      options.engineMembers,
    );
    this.#timer = clock.every(TICK_MS, () => this.#tick());
    this.#tick();
  }

  /** The status at the last round. */
  get status(): ControllerStatus {
    return this.#status;
  }

  /** Resolves when no round is running. */
  async idle(): Promise<void> {
    await this.#running;
  }

  /** Stops at once, as a killed process would. Call it before closing connections. */
  halt(): void {
    this.#isStopped = true;
    this.#timer.cancel();
    this.#heartbeats.clear();
  }

  /** Also withdraws this controller's report, so that the others need not wait for its lease. */
  async stop(): Promise<void> {
    this.halt();
    if (this.#status.problem === undefined) await this.#presence.withdraw().catch(() => {});
  }

  #tick(): void {
    this.#heartbeats.tick();
    this.#wake();
  }

  #wake(): void {
    this.#isDue = true;
    if (!this.#isStopped) this.#running ??= this.#run();
  }

  async #run(): Promise<void> {
    // Lets the caller finish its change, and report several losses together.
    await undefined;
    while (this.#isDue && !this.#isStopped) {
      this.#isDue = false;
      await this.#round().catch((error) => this.#fail(messageOf(error)));
    }
    this.#running = undefined;
  }

  /** Publishing comes first, so the controller whose report completes a majority also sees it. */
  async #round(): Promise<void> {
    const { clock } = this.#options;
    await this.#presence.publish(this.#nextPollMs > 0);
    if (clock.monotonicMs() < this.#nextPollMs && this.#presence.isSettled) return;
    // Set first, so that any change during the round takes it back.
    this.#nextPollMs = clock.monotonicMs() + HEALTHY_POLL_MS;
    const snapshot = await this.#sets.read();
    if (this.#isStopped) return;
    this.#presence.verify(snapshot.entries);
    if (this.#status.problem !== undefined) logger.info("the controller is ready");
    const sets = new Map<string, ReplicasInfo>();
    const failures = new Map<string, string>();
    const reviews = snapshot.brokerNames.map((name) =>
      this.#review(snapshot, name, sets).catch((error) => {
        this.#nextPollMs = 0;
        failures.set(name, messageOf(error));
        if (this.#failures.get(name) === messageOf(error) || this.#isStopped) return;
        logger.error("can't decide on {name}: {reason}", { name, reason: messageOf(error) });
      })
    );
    const controllers = [...new Set(snapshot.witnesses.map(({ address }) => address))].sort();
    this.#status = { problem: undefined, controllers, reachedMs: clock.monotonicMs(), sets };
    await Promise.all(reviews);
    this.#failures = failures;
  }

  async #review(snapshot: Snapshot, name: string, sets: Map<string, ReplicasInfo>): Promise<void> {
    const view = snapshot.view(name);
    const { record } = view;
    const next = review(view) ?? this.#preferred.review(view);
    const isChanging = next !== undefined || this.#preferred.isWaiting;
    if (isChanging || record === undefined || !isHealthy({ ...view, record })) this.#nextPollMs = 0;
    if (hasMembers(record)) {
      sets.set(name, describe({ ...view, record }));
      this.#announcer.see({ ...view, record });
      if (next === undefined) this.#announcer.explain({ ...view, record });
    }
    if (next === undefined) return;
    await this.#sets.store(view, next);
    this.#isDue = true;
  }

  #fail(problem: string): void {
    if (this.#isStopped) return;
    this.#nextPollMs = 0;
    const wasLogged = this.#status.problem !== undefined && this.#hasFailed;
    if (!wasLogged) logger.error("no failover is possible: {problem}", { problem });
    this.#hasFailed = true;
    this.#status = { ...this.#status, problem };
  }
}

/** Whether the living members are all in sync and heard here, and no controller has lately lost one. */
function isHealthy(view: KnownView): boolean {
  const { record: { phase, master, inSync }, sightings, isWarm } = view;
  return isWarm && phase === "running" &&
    sightings.every(({ id, losses }) => losses.length === 0 && inSync.includes(id)) &&
    [master, ...inSync].every((id) => sightingOf(view, id)?.own?.isFresh);
}
