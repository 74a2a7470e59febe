// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setSources } from "../../../src/cli/server/set_options.ts";
import { loadBrokerConfiguration } from "../../../src/config/broker_config.ts";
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

test(
  "each container of a platform has its name in the certificates, which end with a year",
  inFolder(async (folder) => {
    assert.match(
      (await folder.run("cluster", "secrets", folder.path, "swarm")).err,
      /compose or kubernetes, not swarm/,
    );
    const out = await folder.ok("cluster", "secrets", folder.path, "compose", "--names", "lb,namesrv-1");
    assert.match(
      out,
      /^For the containers +.*mounted\nAuthority +.*ca\.pem\nUser +admin, .*admin\.secret\n$/,
    );
    const [server, etcd] = ["server", "etcd"].map((stem) =>
      new X509Certificate(folder.read(`mounted/${stem}.pem`))
    );
    const namesOf = (...stems: string[]) =>
      stems.flatMap((stem) => [1, 2, 3].map((number) => `DNS:${stem}-${number}`)).join(", ");
    assert.deepEqual([server.subjectAltName, etcd.subjectAltName], [
      `${namesOf("namesrv", "broker-a")}, DNS:lb`,
      namesOf("etcd"),
    ]);
    assert.equal(Date.parse(server.validTo), Date.UTC(new Date().getUTCFullYear() + 3, 0));
    for (const name of ["secrets", "mounted"]) {
      assert.equal(statSync(join(folder.path, name)).mode & 0o777, 0o700);
    }
    assert.ok(
      folder.read("mounted/accounts.properties").includes(`"${folder.read("secrets/inner.secret").trim()}"`),
    );
  }),
);
