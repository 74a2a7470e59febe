// SPDX-License-Identifier: Apache-2.0
/** A controlled set in one process: whole brokers on sockets, and a controller over an engine in memory. */
import assert from "node:assert/strict";
import type { Clock } from "../../../../../src/base/loop/clock.ts";
import { systemClock } from "../../../../../src/base/loop/system_clock.ts";
import type { BrokerOptions } from "../../../../../src/broker/broker.ts";
import { ControllerApi } from "../../../../../src/requests/controller_api.ts";
import { Controller } from "../../../../../src/controller/controller.ts";
import { parseRecord, type SetRecord } from "../../../../../src/controller/record.ts";
import { parseJsonObject } from "../../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import type { Command, OutgoingRequest } from "../../../../../src/remoting/command.ts";
import { Dispatch } from "../../../../../src/remoting/dispatch.ts";
import { RemotingIoError } from "../../../../../src/remoting/errors.ts";
import { RemotingServer } from "../../../../../src/remoting/server.ts";
import type { Credentials } from "../../../../../src/remoting/signature.ts";
import type { BytePipe, Network } from "../../../../../src/broker/replication/log_shipping/pipe.ts";
import { tcpNetwork } from "../../../../../src/broker/replication/log_shipping/tcp.ts";
import type { Files } from "../../../../../src/store/files/files.ts";
import { type BrokerSet, type Member, newBrokerSet } from "../../../../harness/broker_set.ts";
import { MemoryEngine } from "../../../../harness/memory_engine.ts";
import { bodyOf, recordsIn, type Sending, sendRequest } from "../../../../harness/requests.ts";
import { TcpProxy } from "../../../../harness/tcp_proxy.ts";
import { eventually, until } from "../../../../harness/until.ts";

export const TIMEOUT_MS = 120_000;
const NAME = { clusterName: "DefaultCluster", brokerName: "broker-a" };

/** A member whose links to the controller and to other members' logs can be cut. Clients still reach it. */
export class CuttableMember {
  readonly #pipes = new Set<BytePipe>();
  #isLogCut = false;
  /** In place of the real disk. */
  files: Files | undefined;
  clock: Clock | undefined;
  options: Partial<BrokerOptions> = {};

  constructor(readonly member: Member, readonly toController: TcpProxy, readonly hasOwnNetwork: boolean) {}

  async start(...pairs: string[]): Promise<void> {
    const options = {
      ...this.options,
      givesUpSlaveLog: false,
      files: this.files,
      clock: this.clock,
      replicationNetwork: this.hasOwnNetwork ? undefined : this.#network,
    };
    const controllerAddr = `controllerAddr=${this.toController.address}`;
    await this.member.start(options, "enableControllerMode=true", controllerAddr, ...pairs);
  }

  /** Silently drops what it writes to the replication stream. */
  cutLog(): void {
    this.#isLogCut = true;
  }

  cutController(): void {
    this.toController.weather = { isHalfOpen: true };
  }

  heal(): void {
    this.#isLogCut = false;
    for (const pipe of this.#pipes) pipe.close();
    this.#pipes.clear();
    this.toController.weather = {};
    this.toController.cut();
  }

  readonly #network: Network = {
    connect: async (address, timeoutMs) => this.#cuttable(await tcpNetwork.connect(address, timeoutMs)),
    listen: (host, port, onPipe) => tcpNetwork.listen(host, port, (pipe) => onPipe(this.#cuttable(pipe))),
  };

  #cuttable(pipe: BytePipe): BytePipe {
    const write = pipe.write.bind(pipe);
    pipe.write = (bytes, onTaken) => this.#isLogCut ? void this.#pipes.add(pipe) : write(bytes, onTaken);
    return pipe;
  }
}

export interface ControlledSet {
  readonly set: BrokerSet;
  /** Not started. The member at index 0 gets id 1 if they are started in order. */
  readonly members: readonly CuttableMember[];
  record(): SetRecord | undefined;
  /** Starts the members one by one, and waits until all are in sync. */
  startAll(): Promise<void>;
  /** Waits until `id` serves as master with exactly these members in sync. */
  settled(id: number, inSync: readonly number[]): Promise<void>;
  elect(id: number): Promise<void>;
  ask(member: CuttableMember, request: OutgoingRequest): Promise<Command>;
  send(member: CuttableMember, body: string, sending?: Partial<Sending>): Promise<Command>;
  bodiesAt(member: CuttableMember, topic?: string): Promise<string[]>;
  epochCache(member: CuttableMember): Promise<Record<string, unknown>>;
}

export interface SetOptions {
  readonly count?: number;
  readonly pairs?: readonly string[];
  /** Signs the test's requests. */
  readonly credentials?: Credentials;
  /** Brokers use the transport that their configuration names, which can't be cut. */
  readonly hasOwnNetwork?: boolean;
}

export function withSet(
  options: SetOptions,
  run: (set: ControlledSet, controller: Dispatch) => Promise<void>,
): () => Promise<void> {
  return async () => {
    const { count = 2, pairs = [], credentials, hasOwnNetwork = false } = options;
    const set = await newBrokerSet(...pairs);
    const engine = new MemoryEngine(systemClock);
    const client = new RemotingClient({ credentials });
    const controller = new Controller({
      engine: engine.connect(),
      clock: systemClock,
      address: "127.0.0.1:9878",
      group: "rmq",
      notifier: client,
    });
    const dispatch = new Dispatch(controller.handlers);
    const server = await RemotingServer.listen({ host: "127.0.0.1", port: 0, dispatch });
    const members: CuttableMember[] = [];
    try {
      while (members.length < count) {
        const proxy = await TcpProxy.listen({ host: "127.0.0.1", port: server.port });
        members.push(
          new CuttableMember(await set.member(`member-${members.length + 1}`), proxy, hasOwnNetwork),
        );
      }
      await run(stepsOf(set, members, engine, client, `127.0.0.1:${server.port}`), dispatch);
    } finally {
      controller.halt();
      for (const member of members) member.heal();
      await set.stop();
      for (const { toController } of members) await toController.close();
      client.close();
      await server.close();
      engine.endLeases();
    }
  };
}

function stepsOf(
  set: BrokerSet,
  members: readonly CuttableMember[],
  engine: MemoryEngine,
  client: RemotingClient,
  controllerAddress: string,
): ControlledSet {
  const ask = ({ member }: CuttableMember, request: OutgoingRequest) =>
    client.request(member.address, request, 30_000);
  const steps: ControlledSet = {
    set,
    members,
    ask,
    record() {
      const text = engine.get(`sets/${NAME.brokerName}`);
      return text === undefined ? undefined : parseRecord(NAME.brokerName, text);
    },
    async startAll() {
      for (const [index, member] of members.entries()) {
        await member.start();
        await steps.settled(1, members.slice(0, index + 1).map((_, at) => at + 1));
      }
    },
    async settled(id, inSync) {
      await until(() => steps.record()?.master === id && steps.record()!.inSync.join() === inSync.join());
      await eventually(unlessReopening(async () => {
        const { brokerId, epochList } = await steps.epochCache(members[id - 1]);
        return brokerId === 0 && epochList.at(-1).epoch === steps.record()!.epoch;
      }));
    },
    async elect(brokerId) {
      const api = new ControllerApi(
        { request: (...call) => client.request(controllerAddress, ...call) },
        30_000,
      );
      await api.elect({ ...NAME, brokerId, designateElect: true });
    },
    send(member, body, sending = {}) {
      const request = sendRequest({ topic: "T", body, ...sending });
      return ask(member, { ...request, body: request.body ?? undefined });
    },
    async bodiesAt({ member }, topic = "T") {
      const answer = await set.pull(member, "reader", topic, 0);
      return answer.body === null ? [] : recordsIn({ code: 0, body: answer.body }).map(bodyOf);
    },
    async epochCache(member) {
      const answer = await ask(member, { code: RequestCode.GET_BROKER_EPOCH_CACHE });
      assert.equal(answer.code, 0, answer.remark ?? "");
      return parseJsonObject(answer.body);
    },
  };
  return steps;
}

/** A broker closes most connections while it changes its role. */
export function unlessReopening(condition: () => Promise<boolean>): () => Promise<boolean> {
  return () =>
    condition().catch((error) => {
      if (error instanceof RemotingIoError) return false;
      throw error;
    });
}
