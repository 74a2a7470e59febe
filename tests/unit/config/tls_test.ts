// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { loadBrokerConfiguration } from "../../../src/config/broker_config.ts";
import { thisMachine } from "../../../src/config/machine.ts";
import { sourceOfPairs } from "../../../src/config/sources.ts";
import { withDirectory } from "./temp_directory.ts";

function load(pairs: string, environment = {}) {
  const all = `storePathRootDir=/nowhere tls.config.file= ${pairs}`.trim().split(" ");
  return loadBrokerConfiguration({
    overriding: [sourceOfPairs("test", all)],
    machine: { ...thisMachine(), environment },
  }).configuration;
}

test("tls.properties is read, and the server's own keys win", () =>
  withDirectory((directory) => {
    const file = join(directory, "tls.properties");
    const lines = ["certPath=/a.pem", "keyPath=/a.key", "keyPassword=hush", "need.client.auth=REQUIRE"];
    writeFileSync(file, `listenPort=1\n${lines.map((line) => `tls.server.${line}\n`).join("")}`);
    const configuration = load(`tls.config.file=${file} tls.server.keyPath=/b.key`);
    const { listenPort, tls: { server: { certPath, keyPath, keyPassword, clientAuth } } } =
      configuration.settings;
    assert.deepEqual([certPath, keyPath, keyPassword, clientAuth], ["/a.pem", "/b.key", "hush", "require"]);
    assert.equal(listenPort, 10911);
    assert.ok(![...configuration.publicEntries().values()].includes("hush"));
  }));

test("-Dtls.* options of JAVA_OPT and JAVA_OPT_EXT are read, and rank lowest", () =>
  withDirectory((directory) => {
    const file = join(directory, "tls.properties");
    writeFileSync(file, "tls.server.certPath=/file.pem\n");
    const environment = {
      JAVA_OPT: `-Xmx4g -DlistenPort=1 -Dtls.server.mode=disabled\n-Dtls.config.file=${file}`,
      JAVA_OPT_EXT: ["mode=enforcing", "certPath=/java.pem", "keyPath=/java.key", "keyPassword=a=b"]
        .map((pair) => `-Dtls.server.${pair}`).join(" "),
    };
    const { listenPort, tls: { server } } = loadBrokerConfiguration({
      overriding: [sourceOfPairs("test", ["storePathRootDir=/nowhere", "tls.server.keyPath=/own.key"])],
      machine: { ...thisMachine(), environment },
    }).configuration.settings;
    assert.deepEqual(
      [listenPort, server.mode, server.certPath, server.keyPath, server.keyPassword],
      [10911, "enforcing", "/file.pem", "/own.key", "a=b"],
    );
    assert.throws(() => load("", { JAVA_OPT: "-Dtls.server.mode=enforced" }), /JAVA_OPT.*tls.server.mode/);
  }));

test("outgoing TLS follows the mode unless it is set", () => {
  const cases = ["", "tls.enable=true", "useTLS=true", "tls.server.mode=enforcing"];
  const isOn = (pairs: string) => load(pairs).settings.tls.client !== undefined;
  assert.deepEqual(cases.map(isOn), [false, true, true, true]);
  assert.equal(isOn("tls.server.mode=enforcing tls.enable=false"), false);
});

test("a setting that can't be kept stops the start", () => {
  for (
    const [pairs, problem] of [
      ["tls.server.mode=enforced", /must be disabled, permissive or enforcing/],
      ["tls.server.need.client.auth=required", /expected none, optional or require/],
      ["tls.protocols=TLSv1.1", /expected TLSv1.2, TLSv1.3/],
      ["tls.ciphers=TLS_AES_256_GCM_SHA384", /tls.ciphers=.* is rejected/],
      ["tls.config.file=/nowhere/tls.properties", /nowhere\/tls.properties/],
      ["trustedProxies=10.0.0.1,10.0.0.0/33", /10.0.0.0\/33 is neither/],
      ["trustedProxies=0.0.0.0/0", /could forge/],
      ["haTlsEnable=true", /it needs tls.server.certPath/],
    ] as const
  ) assert.throws(() => load(pairs), problem);
});

test("a setting that protects less than it seems to gets a warning", () => {
  for (
    const [risky, remedy, warning] of [
      ["tls.server.mode=enforcing", "tls.server.certPath=/a", /self-signed/],
      ["tls.server.need.client.auth=require", "tls.server.trustCertPath=/a", /Any client certificate/],
      ["tls.server.need.client.auth=require", "tls.server.mode=enforcing", /need no certificate/],
      ["tls.enable=true", "tls.client.trustCertPath=/a", /accepts any server/],
      ["authorizationEnabled=true", "haSecretFile=/a", /replication port/],
      ["authenticationEnabled=true", "haSecretFile=/a", /replication port/],
      ["aclEnable=true", "bindAddress=127.0.0.1", /replication port/],
      ["haSecretFile=/a haAllowUnprotected=true", "haAllowUnprotected=false", /replication port/],
    ] as const
  ) {
    assert.match(load(risky).warnings.join("\n"), warning);
    assert.doesNotMatch(load(`${risky} ${remedy}`).warnings.join("\n"), warning);
  }
});
