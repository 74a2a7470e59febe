// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setSources } from "../../../../src/cli/server/set_options.ts";
import { loadBrokerConfiguration } from "../../../../src/config/broker_config.ts";
import { inFolder } from "./folder.ts";

test(
  "the containers get accounts and certificates, but no key of an authority",
  inFolder(async (folder) => {
    await folder.ok("cluster", "secrets", folder.path, "kubernetes");
    const mounted = [...folder.files()].filter(([path]) => path.startsWith("mounted/"));
    for (const [path, content] of mounted) {
      assert.equal(statSync(join(folder.path, path)).mode & 0o077, 0, path);
      assert.ok(![folder.read("secrets/ca.key"), folder.read("secrets/etcd-ca.key")].includes(content), path);
    }
    const [server, etcd, authority] = ["mounted/server.pem", "mounted/etcd.pem", "ca.pem"]
      .map((path) => new X509Certificate(folder.read(path)));
    assert.ok(
      server.checkHost("rmq-ha-namesrv-2.rmq-ha-namesrv") && etcd.checkHost("rmq-ha-etcd-0.rmq-ha-etcd"),
    );
    assert.ok(server.verify(authority.publicKey) && !etcd.verify(authority.publicKey));

    const overriding = setSources({
      "set": [],
      "set-file": join(folder.path, "mounted/accounts.properties"),
    });
    const { settings } = loadBrokerConfiguration({ file: "/dev/null", overriding }).configuration;
    assert.equal(settings.initialUser!.secretKey, folder.read("secrets/admin.secret").trim());
  }),
);

test(
  "a second run changes only a certificate that lacks a name, and replaces no lost secret",
  inFolder(async (folder) => {
    const command = ["cluster", "secrets", folder.path, "compose"];
    await folder.ok(...command);
    assert.deepEqual(await folder.changedBy(() => folder.ok(...command)), []);
    assert.deepEqual(await folder.changedBy(() => folder.ok(...command, "--names", "mq.example.com")), [
      "mounted/server.pem",
    ]);
    assert.match((await folder.run(...command, "--names", "mq:1")).err, /host names, not mq:1/);
    rmSync(join(folder.path, "secrets/inner.secret"));
    assert.match((await folder.run(...command)).err, /inner\.secret is missing/);
  }),
);
