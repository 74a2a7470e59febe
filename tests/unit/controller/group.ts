// SPDX-License-Identifier: Apache-2.0
/** Controllers over an engine in memory, with brokers that only send heartbeats and requests. */
import { setImmediate } from "node:timers/promises";
import { ControllerApi, heartbeatRequest } from "../../../src/requests/controller_api.ts";
import { Controller } from "../../../src/controller/controller.ts";
import type { Engine } from "../../../src/controller/engine.ts";
import { parseRecord, type SetRecord } from "../../../src/controller/record.ts";
import type { ClaimedEpochs } from "../../../src/controller/view.ts";
import { decodeSetState, type SetState } from "../../../src/protocol/bodies/sync_state.ts";
import type { MemberHeartbeat } from "../../../src/protocol/headers/controller.ts";
import type { Command } from "../../../src/remoting/command.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { MemoryEngine, type Outcome } from "../../harness/memory_engine.ts";

export const SET = { clusterName: "C", brokerName: "a" };

export class Group {
  readonly clock = new ManualClock();
  readonly engine = new MemoryEngine(this.clock);
  readonly controllers: Controller[];
  readonly brokers: Broker[] = [];
  readonly notices: { address: string; state: SetState }[] = [];
  outcome: (controller: number, operation: keyof Engine) => Outcome = () => ({});
  /** They answer no request of a controller. */
  areBrokersDeaf = false;
  registeredMaster: ClaimedEpochs["master"];

  constructor(count = 3, readonly preferredMasterDelayMs = 0) {
    this.controllers = Array.from({ length: count }, (_, index) => this.open(index));
  }

  /** A settled group and a set whose brokers are all in sync. Broker 1 is master. */
  static async running(brokerCount = 3, controllerCount = 3, preferredMasterDelayMs = 0): Promise<Group> {
    const group = new Group(controllerCount, preferredMasterDelayMs);
    for (let id = 1; id <= brokerCount; id++) await group.join();
    await group.brokers[0].elect();
    if (brokerCount > 1) await group.alter(...group.brokers.map(({ id }) => id));
    await group.pass(11_000);
    group.notices.length = 0;
    return group;
  }

  open(index: number): Controller {
    return new Controller({
      engine: this.engine.connect((operation) => this.outcome(index, operation)),
      clock: this.clock,
      address: `c${index}:9878`,
      group: "rmq",
      preferredMasterDelayMs: this.preferredMasterDelayMs,
      registeredMaster: () => this.registeredMaster,
      notifier: {
        notify: async (address, { fields, body }) => {
          this.notices.push({ address, state: decodeSetState({ fields: fields!, body: body! }) });
        },
      },
    });
  }

  api(index = 0): ControllerApi {
    return new ControllerApi({
      request: async (request) => {
        const onRequest = () => this.areBrokersDeaf ? undefined : { code: 3 };
        const response = await new MemoryConnection({ clock: this.clock, onRequest }).ask(
          this.controllers[index].handlers,
          request,
        );
        return { fields: null, body: null, ...response } as Command;
      },
    });
  }

  get record(): SetRecord {
    return parseRecord("a", this.engine.get("sets/a")!);
  }

  /** `[master, epoch, in-sync set]` */
  get state(): unknown[] {
    const { master, epoch, inSync } = this.record;
    return [master, epoch, inSync];
  }

  async join(): Promise<Broker> {
    const broker = new Broker(this, await this.api().nextBrokerId(SET));
    await this.api().applyBrokerId({
      ...SET,
      appliedBrokerId: broker.id,
      registerCheckCode: `${broker.address};1`,
    });
    await broker.register();
    this.brokers.push(broker);
    broker.beat();
    await setImmediate();
    return broker;
  }

  /** Changes the in-sync set as its master. */
  alter(...syncStateSet: number[]) {
    const { master, epoch, setEpoch } = this.record;
    return this.api().alterSyncStateSet(
      { brokerName: "a", masterBrokerId: master!, masterEpoch: epoch },
      { syncStateSet, syncStateSetEpoch: setEpoch },
    );
  }

  /** Lets time pass in steps of 250 ms. Brokers send a heartbeat every second. */
  async pass(ms: number): Promise<void> {
    await setImmediate();
    for (; ms > 0; ms -= 250) {
      this.clock.advance(250);
      if (this.clock.monotonicMs() % 1000 === 0) { for (const broker of this.brokers) broker.beat(); }
      await setImmediate();
    }
  }
}

export class Broker {
  address: string;
  says: Partial<MemberHeartbeat> = {};
  /** The controllers that get its heartbeats. */
  reaches = [0, 1, 2];
  readonly #connections: MemoryConnection[] = [];

  constructor(readonly group: Group, readonly id: number) {
    this.address = `b${id}:10911`;
  }

  beat(): void {
    const request = heartbeatRequest({
      ...SET,
      brokerAddr: this.address,
      brokerId: this.id,
      epoch: -1,
      maxOffset: 0,
      confirmOffset: 0,
      heartbeatTimeoutMills: 3000,
      electionPriority: 5,
      ...this.says,
    });
    for (const [index, { handlers }] of this.group.controllers.entries()) {
      if (this.reaches.includes(index)) {
        const onRequest = () => this.reaches.includes(index) ? { code: 3 } : undefined;
        (this.#connections[index] ??= new MemoryConnection({ clock: this.group.clock, onRequest })).tell(
          handlers,
          request,
        );
      }
    }
  }

  freeze(): void {
    this.reaches = [];
  }

  kill(): void {
    this.freeze();
    for (const connection of this.#connections.splice(0)) connection?.close();
  }

  resume(): void {
    this.reaches = [0, 1, 2];
    this.beat();
  }

  register(controller = 0) {
    return this.group.api(controller).register({ ...SET, brokerId: this.id, brokerAddress: this.address });
  }

  elect({ designateElect = false, unclean = false, controller = 0 } = {}) {
    return this.group.api(controller).elect({ ...SET, brokerId: this.id, designateElect, unclean });
  }
}
