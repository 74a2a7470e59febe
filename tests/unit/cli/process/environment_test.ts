// SPDX-License-Identifier: Apache-2.0
/** A broker process in the surroundings that operators give it: time zones, proxies, closing terminals. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { copyFileSync, existsSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { listenOn } from "../../../../src/base/net/hosts.ts";
import { requireBrokerPlatform } from "../../../../src/base/runtime/libc.ts";
import { withDirectory } from "../../config/temp_directory.ts";
import { notLinux, testUnless } from "../../../harness/skips.ts";
import { Child, PATIENCE_MS } from "../../../harness/processes/child.ts";

const MAIN = fileURLToPath(new URL("../../../../src/main.ts", import.meta.url));
/** Deno takes over SIGHUP when it waits for the lock on node_modules, which the manual mode does not need. */
const RMQ = [
  process.execPath,
  "run",
  ..."Deno" in globalThis ? ["-A", "--node-modules-dir=manual"] : [],
  MAIN,
];
const linuxTest = testUnless(notLinux);
const PATIENT = { timeout: PATIENCE_MS };
const KOLKATA = "/usr/share/zoneinfo/Asia/Kolkata";

/** @param launcher resets SIGHUP by default, in case the tests themselves run under nohup */
function withBroker(
  { env = {}, keys = [] as string[], launcher = ["env", "--default-signal=HUP"] },
  action: (broker: Child, store: string) => unknown,
) {
  return withDirectory(async (store) => {
    const pairs = [
      "bindAddress=127.0.0.1",
      "brokerIP1=127.0.0.1",
      "listenPort=0",
      `storePathRootDir=${store}`,
      ...keys,
    ];
    const [command, ...args] = [
      ...launcher,
      ...RMQ,
      "broker",
      "--log-level=info",
      ...pairs.map((pair) => `--set=${pair}`),
    ];
    const broker = new Child(command, args, { name: "broker", env });
    try {
      await broker.waitForLine(/boot success/);
      await action(broker, store);
    } finally {
      await broker.kill();
    }
  });
}

linuxTest(
  "a broker logs its address and POSIX time zone, and stops in order on SIGHUP",
  PATIENT,
  () =>
    withBroker({ env: { TZ: "<+08>-8" } }, async (broker, store) => {
      process.kill(broker.pid, "SIGHUP");
      assert.equal(await broker.ended, "exit code 0");
      assert.equal(existsSync(join(store, "abort")), false);
      assert.match(broker.tail(), /use local time, UTC\+08:00/);
      assert.match(broker.tail(), /brokerIP2 is not set; advertising \S+: \w/);
      assert.doesNotMatch(broker.tail(), /brokerIP1 is not set/);
    }),
);

linuxTest(
  "under nohup a broker outlives SIGHUP; an unknown time zone causes a warning",
  PATIENT,
  () =>
    withBroker({ env: { TZ: "Asia/Beijing" }, launcher: ["nohup"] }, async (broker, store) => {
      process.kill(broker.pid, "SIGHUP");
      const second = spawnSync(RMQ[0], [...RMQ.slice(1), "store", "info", store], { encoding: "utf8" });
      assert.match(second.stdout, new RegExp(`process ${broker.pid}`));
      assert.match(await broker.waitForLine(/deleteWhen/), /unknown time zone/);
    }),
);

testUnless(notLinux, !existsSync(KOLKATA) && "tzdata is not installed")(
  "a zone file without a name gives its offset",
  PATIENT,
  () =>
    withDirectory((directory) => {
      copyFileSync(KOLKATA, join(directory, "localtime"));
      return withBroker({ env: { TZ: `:${directory}/localtime` } }, async (broker) => {
        assert.match(await broker.waitForLine(/deleteWhen/), /use local time, UTC\+05:30/);
      });
    }),
);

linuxTest("the name server lookup follows redirects and ignores http_proxy", PATIENT, async () => {
  const targets: string[] = [];
  // Also the proxy, whose requests would have a whole URL as their target.
  const server = createServer(({ url }, response) => {
    targets.push(url!);
    response.writeHead(url === "/moved" ? 200 : 302, { location: "/moved", connection: "close" }).end();
  });
  await listenOn(server, { host: "127.0.0.1", port: 0 });
  const address = `127.0.0.1:${server.address().port}`;
  const env = {
    http_proxy: `http://${address}`,
    HTTP_PROXY: `http://${address}`,
    no_proxy: "",
    NO_PROXY: "",
  };
  const keys = ["namesrvAddr=", "fetchNamesrvAddrByAddressServer=true", `rmqAddressServerDomain=${address}`];
  await withBroker({ env, keys }, (broker) => broker.waitForLine(/name server lookup/)).finally(() =>
    server.close()
  );
  assert.deepEqual(new Set(targets), new Set(["/rocketmq/nsaddr", "/moved"]));
});

test("on Windows a broker names the alternatives", () => {
  assert.throws(() => requireBrokerPlatform("win32"), /WSL 2 or in a container/);
});
