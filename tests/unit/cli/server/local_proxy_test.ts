// SPDX-License-Identifier: Apache-2.0
/** Apache's local mode: a broker and its proxy in one process. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { reset } from "@logtape/logtape";
import { run } from "../../../../src/cli/run.ts";
import { liveConfig } from "../../../../src/cli/server/live_config.ts";
import { Producer } from "../../../../src/client/mod.ts";
import { loadBrokerWithProxy } from "../../../../src/config/local_proxy.ts";
import { sourceOfPairs } from "../../../../src/config/sources.ts";
import { inDirectory, passwordOf } from "../../access/closed_broker.ts";
import { testMachine } from "../../config/test_machine.ts";
import { TestClient } from "../../grpc/client.ts";
import { startTestCluster } from "../../../harness/cluster.ts";
import { eventually } from "../../../harness/until.ts";
import { freeBrokerPort, freePort } from "../../../harness/processes/ports.ts";

after(reset);

/** Runs `rmq proxy -pm local` as the broker `local`, beside a name server. */
function withLocalMode(proxyKeys: object, use: (ports) => Promise<void>) {
  return inDirectory(async (home) => {
    const cluster = await startTestCluster("brokerClusterName=Other");
    const ports = { grpcServerPort: await freePort(), remotingListenPort: await freePort() };
    const [brokerFile, proxyFile] = [join(home, "broker.conf"), join(home, "rmq-proxy.json")];
    writeFileSync(proxyFile, JSON.stringify({ proxyMode: "LOCAL", ...ports, ...proxyKeys }));
    writeFileSync(
      brokerFile,
      [
        "brokerName=local",
        `storePathRootDir=${join(home, "store")}`,
        `listenPort=${await freeBrokerPort()}`,
        "bindAddress=127.0.0.1",
        "brokerIP1=127.0.0.1",
        "mappedFileSizeCommitLog=4194304",
      ].join("\n"),
    );
    const [ready, stop] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const args = ["-pm", "local", "-bc", brokerFile, "-pc", proxyFile, "-n", cluster.nameServer.address];
    const surroundings = {
      print() {},
      complain() {},
      ready: () => ready.resolve(),
      stopRequested: stop.promise,
    };
    const ended = run(["proxy", ...args, "--log-dir", "none"], surroundings);
    try {
      assert.equal(await Promise.race([ready.promise, ended]), undefined);
      await use(ports);
    } finally {
      stop.resolve();
      await ended;
      await cluster.stop();
    }
    assert.equal(await ended, 0);
  });
}

async function sendThrough(port: number, credentials?) {
  await using producer = new Producer({ nameServers: `127.0.0.1:${port}`, group: "g", credentials });
  return await producer.send({ topic: "Orders", body: "x", brokerName: "local" });
}

test("proxy -pm local runs a broker, with the ports for gRPC and for remoting clients", () =>
  withLocalMode({}, async ({ grpcServerPort, remotingListenPort }) => {
    assert.equal((await sendThrough(remotingListenPort)).status, "SEND_OK");
    const grpc = new TestClient(`http://127.0.0.1:${grpcServerPort}`);
    assert.equal(await grpc.code("notifyClientTermination", {}).finally(() => grpc.close()), "OK");
  }));

const root = { accessKey: "root", secretKey: passwordOf("root") };
const CHECKED = {
  authenticationEnabled: true,
  authorizationEnabled: true,
  initAuthenticationUser: { username: "root", password: root.secretKey },
};

test("the remoting port has the checks of the proxy's file", () =>
  withLocalMode(
    { ...CHECKED, innerClientAuthenticationCredentials: root },
    async ({ remotingListenPort }) => {
      await eventually(() => sendThrough(remotingListenPort, root).then(() => true, () => false));
      await assert.rejects(sendThrough(remotingListenPort), /username cannot be null/);
    },
  ));

test("the remoting port stays closed if it can't apply those checks", () =>
  withLocalMode(CHECKED, async ({ remotingListenPort }) => {
    await assert.rejects(sendThrough(remotingListenPort), /connect/i);
  }));

test("-bc needs local mode", async () => {
  let complaint = "";
  const surroundings = {
    print() {},
    complain: (text) => complaint += text,
    stopRequested: Promise.resolve(),
  };
  assert.equal(await run(["proxy", "-bc", "broker.conf"], surroundings), 1);
  assert.match(complaint, /add -pm local/);
});

test("the remoting port ends its dry run when the broker does", () =>
  inDirectory(async (home) => {
    const pairs = [
      "namesrvAddr=127.0.0.1:9876",
      "remotingListenPort=8080",
      "accessDryRun=true",
      `storePathRootDir=${home}`,
    ];
    const options = { overriding: [sourceOfPairs("--set", pairs)], machine: testMachine };
    const { configuration, remotingProxy } = loadBrokerWithProxy(options, undefined);
    assert.equal(remotingProxy.accessDryRun, true);
    liveConfig(configuration).update(new Map([["accessDryRun", "false"]]));
    assert.equal(remotingProxy.accessDryRun, false);
  }));
