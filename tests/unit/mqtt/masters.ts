// SPDX-License-Identifier: Apache-2.0
/** Several masters of one cluster that serve MQTT, on real sockets. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrokerOptions } from "../../../src/broker/broker.ts";
import type { Operations } from "../../../src/broker/operations.ts";
import { mqttServers } from "../../../src/cli/server/mqtt.ts";
import type { Question, ReadQuestion } from "../../../src/mqtt/cluster/questions.ts";
import type { Command } from "../../../src/remoting/command.ts";
import { type BrokerSet, type Member, newBrokerSet } from "../../harness/broker_set.ts";
import { Client, type ConnectOptions } from "./client.ts";
import { PATIENT } from "./served.ts";

export interface Masters {
  readonly set: BrokerSet;
  readonly a: Member;
  readonly b: Member;
  /** Starts a further master. */
  add(name: string, ...pairs: string[]): Promise<Member>;
}

export async function withMasters(pairs: string[], run: (masters: Masters) => Promise<void>): Promise<void> {
  const set = await newBrokerSet("mqttPort=0", ...pairs);
  const add = async (name: string, ...own: string[]) => {
    const member = await set.member(name, `brokerName=broker-${name}`, ...own);
    await member.start();
    return member;
  };
  try {
    await run({ set, a: await add("a"), b: await add("b"), add });
  } finally {
    await set.stop();
  }
}

export function mastersTest(name: string, pairs: string[], run: (masters: Masters) => Promise<void>): void {
  test(name, PATIENT, () => withMasters(pairs, run));
}

/** Starts a master, and calls `prepare` once its MQTT port is open, before it registers. */
export async function startWith(
  master: Member,
  prepare: (operations: Operations) => unknown,
  options: Partial<BrokerOptions> = {},
): Promise<void> {
  await master.start({
    ...options,
    servers: [
      (operations, dispatch) => mqttServers(operations.settings())[0](operations, dispatch),
      async (operations) => void await prepare(operations),
    ],
  });
}

export type Interceptor = (
  question: Question | ReadQuestion,
  pass: () => Promise<Command>,
) => Promise<Command>;

/** Starts a master whose questions to the others pass through `intercept`. */
export function startIntercepted(
  master: Member,
  intercept: Interceptor,
  options?: Partial<BrokerOptions>,
): Promise<void> {
  return startWith(master, ({ mqttMaster: { client } }) => {
    const send = client.request.bind(client);
    client.request = (address, request, timeoutMs) =>
      intercept(JSON.parse(String(request.body)), () => send(address, request, timeoutMs));
  }, options);
}

export interface Network {
  /** Starts a master, whose questions `intercept` sees. */
  add(name: string, intercept?: Interceptor): Promise<Member>;
  restart(master: Member, options?: Partial<BrokerOptions>): Promise<void>;
  /** No question or answer passes between this master and the others. Open relays are not cut. */
  isolate(master: Member): void;
  heal(): void;
}

export function networkTest(name: string, pairs: string[], run: (network: Network) => Promise<void>): void {
  test(name, PATIENT, async () => {
    const set = await newBrokerSet("mqttPort=0", ...pairs);
    let isolated: string | undefined;
    const inFlight = new Set<() => void>();
    const guarded: Interceptor = ({ from, to }, pass) =>
      new Promise((resolve, reject) => {
        const isCut = () => isolated === from || isolated === to;
        const check = () => isCut() && reject(new Error("partitioned"));
        if (isCut()) return check();
        inFlight.add(check);
        pass().then(resolve, reject).finally(() => inFlight.delete(check));
      });
    try {
      await run({
        async add(name, intercept = (_, pass) => pass()) {
          const master = await set.member(name, `brokerName=broker-${name}`);
          await startIntercepted(
            master,
            (question, pass) => intercept(question, () => guarded(question, pass)),
          );
          return master;
        },
        async restart(master, options) {
          await master.stop();
          await startIntercepted(master, guarded, options);
        },
        isolate({ name }) {
          isolated = `broker-${name}`;
          for (const check of inFlight) check();
        },
        heal: () => isolated = undefined,
      });
    } finally {
      await set.stop();
    }
  });
}

export function mqttAddressOf({ broker }: Member): string {
  return broker!.protocols.get("mqtt")!.address;
}

export async function connect(
  master: Member,
  clientId: string,
  options?: ConnectOptions,
  version?: number,
): Promise<Client> {
  const client = await Client.to(mqttAddressOf(master), version).connect(clientId, options);
  assert.equal(client.code, 0);
  return client;
}

/** The sum of the samples of `rmq_mqtt_NAME`. */
export function metric({ broker }: Member, name: string): number {
  const family = broker!.protocols.get("mqtt")!.families.find((one) => one.name === `rmq_mqtt_${name}`)!;
  return [...family.samples()].reduce((sum, { value }) => sum + value, 0);
}

/** The retained messages that a new subscription gets. */
export async function retainedAt(master: Member, filter: string): Promise<string[]> {
  const client = await connect(master, "");
  await client.subscribe(filter);
  await client.ping();
  await client.disconnect();
  return client.payloads.sort();
}
