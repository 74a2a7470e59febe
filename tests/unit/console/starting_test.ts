// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { reset as resetLogging } from "@logtape/logtape";
import { run } from "../../../src/cli/run.ts";
import { openOwnConsole } from "../../../src/cli/server/console.ts";
import { loadBrokerConfiguration } from "../../../src/config/broker_config.ts";
import { sourceOfPairs } from "../../../src/config/sources.ts";
import { logged } from "../../harness/logged.ts";
import { freePort } from "../../harness/processes/ports.ts";
import { Visitor, withScene } from "./scene.ts";

const PATIENT = { timeout: 300_000 };

/** Runs a server until `use` has finished with its console. */
async function rmq(args: string[], use?: (visitor: Visitor) => Promise<unknown>) {
  const [ready, stop] = [Promise.withResolvers<string>(), Promise.withResolvers<void>()];
  let output = "";
  const print = (text: string) => void (output += text);
  const status = run(args, { print, complain: print, ready: ready.resolve, stopRequested: stop.promise });
  try {
    await Promise.race([ready.promise, status]);
    await use?.(new Visitor(/http:\/\/127\S+/.exec(output)?.[0] ?? assert.fail(output)));
  } finally {
    stop.resolve();
    await status;
    await resetLogging();
  }
  return { status: await status, output };
}

test(
  "each server can open the console; a busy port stops the start only if it was asked for",
  PATIENT,
  () =>
    withScene(async ({ set, open }) => {
      const { directory, nameServer: { address } } = set;
      const busy = (await open()).port;
      const overriding = [sourceOfPairs("test", [`storePathRootDir=${directory}`])];
      const { settings } = loadBrokerConfiguration({ overriding }).configuration;
      const warnings = await logged(async () =>
        assert.equal(await openOwnConsole(settings, [address], busy), undefined)
      );
      assert.match(warnings.join(), /the port is in use.*running without it/);

      const tls = { ...settings.tls, server: { ...settings.tls.server, clientAuth: "require" as const } };
      const unasked = await openOwnConsole({ ...settings, tls }, [address], await freePort());
      await unasked?.stop();
      assert.equal(unasked, undefined, "it would let in local users who have no client certificate");

      const alone = await rmq(
        ["console", "-n", address, "--port=0"],
        (visitor) => visitor.change("/new/topic", { name: "orders" }),
      );
      assert.match(alone.output, /Create topic orders/);
      assert.match(
        (await rmq(["console", "-n", address, "--port=0", "--url=https://console.invalid"])).output,
        /loopback only/,
      );

      const sets = (...pairs: string[]) =>
        ["listenPort=0", "bindAddress=127.0.0.1", ...pairs].map((pair) => `--set=${pair}`);
      const broker = sets(
        `storePathRootDir=${join(directory, "own")}`,
        "brokerName=own",
        "brokerIP1=127.0.0.1",
        "grpcServerPort=-1",
      );
      const servers = [
        [["standalone", "--namesrv-port=0", ...broker], /own master/],
        [["broker", "-n", address, ...broker], /broker-a master.*own master/],
        [[
          "namesrv",
          ...sets(`kvConfigPath=${directory}/kv.json`, `configStorePath=${directory}/n.properties`),
        ], /no broker is registered/],
      ] as const;
      for (const [args, overview] of servers) {
        const served = await rmq(
          [...args, `--set=consolePort=${await freePort()}`],
          (visitor) => visitor.sees("/", overview),
        );
        const refused = await rmq([...args, `--set=consolePort=${busy}`]);
        assert.deepEqual([served.status, refused.status], [0, 1]);
        assert.match(refused.output, /the console can't listen on .*: the port is in use/);
      }
    }),
);
