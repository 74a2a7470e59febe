// SPDX-License-Identifier: Apache-2.0
/** The AMQP worker thread of one broker. It runs until the broker's thread terminates it. */
import { parentPort } from "node:worker_threads";
import { garbage } from "../base/memory/garbage.ts";
import { systemClock } from "../base/loop/system_clock.ts";
import {
  batching,
  type LocalResponse,
  movedBuffers,
  type ServiceCall,
  type ToBroker,
  type ToWorker,
  type WorkerSettings,
} from "./channel.ts";
import { AmqpCluster } from "./cluster/cluster.ts";
import { ProducerPresence } from "./cluster/producer_presence.ts";
import type { Context } from "./context.ts";
import { noCounts } from "./counts.ts";
import { Feeds } from "./delivery/feeds.ts";
import { Connection, type Endpoints } from "./endpoint/connection.ts";
import { Transport } from "./endpoint/transport.ts";
import { AmqpError, Condition } from "./wire/errors.ts";

const TICK_MS = 500;
/** Any peer can cause a line at will. */
const MAX_LINES_PER_TICK = 10;

export function runAmqpWorker(): void {
  const clock = systemClock;
  const post = batching<ToBroker>({
    postMessage: (events) => parentPort!.postMessage(events, movedBuffers(events)),
  });
  const calls = new Map<number, (answer: unknown) => void>();
  const connections = new Map<number, Connection>();
  let lastCall = 0;
  let lineCount = 0;
  let untakenBytes = 0;
  let current: WorkerSettings;
  const settings = () => current;
  const ask: ServiceCall = (service, question) =>
    new Promise((resolve) => {
      lastCall++;
      // The broker answers each service with that service's type.
      calls.set(lastCall, resolve as (answer: unknown) => void);
      post({ kind: "ask", call: lastCall, service, question } as ToBroker);
    });
  const context: Context = {
    clock,
    settings,
    cluster: new AmqpCluster(clock, ask, settings),
    counts: noCounts(),
    log(level, text) {
      lineCount++;
      if (lineCount <= MAX_LINES_PER_TICK) post({ kind: "log", level, text });
    },
  };
  const endpoints: Endpoints = {
    context,
    feeds: new Feeds(context),
    producers: new ProducerPresence(context),
    ask,
    soleClientIds: new Set(),
  };

  /** While memory is full, the broker sees a congested connection and holds back the polls in flight. */
  function reportTaken(): void {
    if (untakenBytes === 0 || context.counts.bufferedBytes.out >= current.amqpMaxBufferedBytes) return;
    garbage.onTraffic(untakenBytes);
    post({ kind: "taken", byteCount: untakenBytes });
    untakenBytes = 0;
  }

  let postedCounts = "";
  const timer = clock.every(TICK_MS, () => {
    for (const connection of connections.values()) connection.tick();
    endpoints.feeds.tick();
    endpoints.producers.tick();
    reportTaken();
    const counts = JSON.stringify(context.counts);
    if (counts !== postedCounts) post({ kind: "counts", counts: context.counts });
    postedCounts = counts;
    lineCount = 0;
  });

  async function stop(): Promise<void> {
    timer.cancel();
    const stopping = new AmqpError(Condition.FORCED, "the broker is stopping");
    await Promise.all([...connections.values()].map((connection) => connection.close(true, stopping)));
    await endpoints.feeds.stop();
    context.cluster.close();
    post({ kind: "stopped" });
  }

  function onEvent(event: ToWorker): void {
    switch (event.kind) {
      case "settings":
        current = event.settings;
        return garbage.resize(current.memory);
      case "stop":
        return void stop();
      case "answer":
        calls.get(event.call)!(event.answer);
        untakenBytes += (event.answer as Partial<LocalResponse> | undefined)?.body?.length ?? 0;
        reportTaken();
        return void calls.delete(event.call);
      case "findHolders": {
        const holders = endpoints.feeds.holders(event.group, event.places);
        return post({ kind: "holders", call: event.call, holders });
      }
      case "opened":
        return void connections.set(
          event.id,
          new Connection(endpoints, event.id, event.host, new Transport(clock, event.id, post)),
        );
      case "received":
        garbage.onTraffic(event.bytes.length);
        connections.get(event.id)?.transport.receive(event.bytes);
        return connections.get(event.id)?.advance();
      case "written":
        return connections.get(event.id)?.onWritten(event.byteCount);
      case "revoked":
        return connections.get(event.id)?.fail(new AmqpError(Condition.UNAUTHORIZED, event.reason));
      case "closed":
        return void connections.get(event.id)?.close(false).then(() => connections.delete(event.id));
    }
  }

  parentPort!.on("message", (events: ToWorker[]) => events.forEach(onEvent));
  post({ kind: "ready" });
}
