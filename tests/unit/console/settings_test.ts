// SPDX-License-Identifier: Apache-2.0
/** What the keys for a server's own console do. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "node:tls";
import { openOwnConsole } from "../../../src/cli/server/console.ts";
import { withDirectory } from "../config/temp_directory.ts";
import { ACCESS_CONTROL, ROOT } from "../grpc/world.ts";
import { opensslTest, withAuthority } from "../../harness/certificates.ts";
import { startTestCluster } from "../../harness/cluster.ts";
import { DEAD_ADDRESS } from "../../harness/dead_address.ts";
import { nameServerSettingsOf } from "../../harness/name_server_settings.ts";
import { eventually } from "../../harness/until.ts";
import { freePort } from "../../harness/processes/ports.ts";
import { Visitor } from "./scene.ts";

async function withConsole(brokerPairs: string[], pairs: string[], run: (port: number) => Promise<void>) {
  const cluster = await startTestCluster(...brokerPairs);
  try {
    const port = await freePort();
    const settings = nameServerSettingsOf(cluster.directory, `consolePort=${port}`, ...pairs);
    const running = await openOwnConsole(settings, [cluster.nameServer.address]);
    await run(port).finally(() => running!.stop());
  } finally {
    await cluster.stop();
  }
}

test("a console listens on its own address, and can reject all changes", () =>
  withConsole([], ["consoleBindAddress=127.0.0.2", "consoleReadOnly=true"], async (port) => {
    const { status, text } = await new Visitor(`http://127.0.0.2:${port}`).get("/new/topic");
    assert.equal(status, 403);
    assert.match(text, /read-only/);
  }));

test("a console knows further name servers", () =>
  withConsole([], [`consoleNamesrvAddr=${DEAD_ADDRESS}`], async (port) => {
    await new Visitor(`http://127.0.0.1:${port}`).sees("/name-servers", new RegExp(DEAD_ADDRESS));
  }));

test("a console collects its figures with its own account", () =>
  withDirectory(async (directory) => {
    const file = join(directory, "secret");
    writeFileSync(file, ROOT.secretKey);
    const brokerPairs = Object.entries(ACCESS_CONTROL).map(([key, value]) => `${key}=${value}`);
    const pairs = [`consoleAccessKey=${ROOT.accessKey}`, `consoleSecretKeyFile=${file}`];
    await withConsole(brokerPairs, pairs, async (port) => {
      const visitor = new Visitor(`http://127.0.0.1:${port}`);
      await eventually(async () => (await visitor.logIn(ROOT)).status === 303);
      await visitor.sees("/brokers", /broker-a/);
    });
  }));

opensslTest("a console serves HTTPS with its certificate, and reloads it", () =>
  withAuthority((ca) => {
    const { certPath, keyPath } = ca.issue("console");
    return withConsole([], [`consoleCertPath=${certPath}`, `consoleKeyPath=${keyPath}`], async (port) => {
      const servedNames = async () => {
        const socket = connect({ host: "127.0.0.1", port, ca: readFileSync(ca.certPath, "utf8") });
        try {
          await once(socket, "secureConnect");
          const names = socket.getPeerCertificate().subjectaltname!;
          socket.write(`GET / HTTP/1.1\r\nHost: 127.0.0.1:${port}\r\n\r\n`);
          const [response] = await Promise.race([once(socket, "data"), once(socket, "close")]);
          assert.match(String(response), /^HTTP\/1.1 200/);
          return names;
        } finally {
          socket.destroy();
        }
      };
      assert.doesNotMatch(await servedNames(), /renewed/);
      ca.issue("console", { names: "DNS:renewed,DNS:localhost,IP:127.0.0.1" });
      await eventually(() => servedNames().then((names) => names.includes("renewed"), () => false));
    });
  }));
