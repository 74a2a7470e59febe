// SPDX-License-Identifier: Apache-2.0
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { RunningBroker } from "../../src/broker/broker.ts";
import type { NameServer } from "../../src/namesrv/name_server.ts";
import { localBrokerPairs, startLocalBroker, startLocalNameServer } from "./local_servers.ts";
import { freeBrokerPort } from "./processes/ports.ts";

/** A name server and a broker in this process, on free ports. Stopping them removes the store. */
export interface TestCluster {
  readonly nameServer: NameServer;
  readonly broker: RunningBroker;
  readonly directory: string;
  /** Stops the broker and starts one on the same store, at the same port. */
  restartBroker(): Promise<void>;
  stop(): Promise<void>;
}

/** @param pairs the broker's configuration, `key=value` in Apache's names; `tls.*` applies to both */
export async function startTestCluster(...pairs: string[]): Promise<TestCluster> {
  const directory = mkdtempSync(join(tmpdir(), "rmq-cluster-"));
  const nameServer = await startLocalNameServer(
    directory,
    ...pairs.filter((pair) => pair.startsWith("tls.")),
  );
  // Not port 0: any outgoing connection could take that port, or the one two below, before a restart.
  const port = await freeBrokerPort();
  const start = () =>
    startLocalBroker([
      ...localBrokerPairs("broker-a", port, join(directory, "store"), nameServer.address),
      `haListenPort=${port + 1}`,
      "mappedFileSizeCommitLog=4194304",
      "maxHashSlotNum=5000",
      "maxIndexNum=20000",
      "diskSpaceWarningLevelRatio=99",
      ...pairs,
    ]);
  let broker = await start();
  return {
    nameServer,
    get broker() {
      return broker;
    },
    directory,
    async restartBroker() {
      await broker.stop();
      broker = await start();
    },
    async stop() {
      await broker.stop();
      await nameServer.stop();
      rmSync(directory, { recursive: true, force: true });
    },
  };
}
