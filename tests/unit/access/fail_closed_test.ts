// SPDX-License-Identifier: Apache-2.0
/** A security setting takes effect or stops the start. It is never dropped. */
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { reset } from "@logtape/logtape";
import { run } from "../../../src/cli/run.ts";
import { loadBrokerConfiguration } from "../../../src/config/broker_config.ts";
import { loadBrokerWithProxy } from "../../../src/config/local_proxy.ts";
import { loadNameServerConfiguration } from "../../../src/config/name_server_config.ts";
import { loadProxyConfiguration } from "../../../src/config/proxy_config.ts";
import { sourceOfPairs } from "../../../src/config/sources.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { testMachine } from "../config/test_machine.ts";
import { sign, TestClient } from "../grpc/client.ts";
import { freeBrokerPort, freePort } from "../../harness/processes/ports.ts";
import { CLOSED, inDirectory, passwordOf } from "./closed_broker.ts";

after(reset);

const given = (...pairs: string[]) => ({ overriding: [sourceOfPairs("--set", pairs)], machine: testMachine });

function writeProxyFile(home: string, keys: object): string {
  const path = join(home, "conf", "rmq-proxy.json");
  mkdirSync(join(home, "conf"), { recursive: true });
  writeFileSync(path, JSON.stringify(keys));
  return path;
}

test("a near miss of a security key stops a broker and a name server", () => {
  const typos = `authenticationEnable aclEnabled aclenable enableAcl ACL_ENABLE authorisationEnabled tlsEnable
    uathorizationEnabled tls.server.mod grpcTlsCertPath haSecretFiles namesrvAuthenticationEnable ssl.enabled`;
  for (const key of typos.split(/\s+/)) {
    for (const load of [loadBrokerConfiguration, loadNameServerConfiguration]) {
      assert.throws(() => load(given(`${key}=true`)), /looks like a security setting/, key);
    }
  }
  assert.throws(() => loadBrokerConfiguration(given("aclEnabled=true")), /did you mean aclEnable\?/);
});

test("other unknown keys, and a mistyped switch that is off, are warnings", () => {
  for (const pair of ["author=me", "oracleHome=/x", "brokerNmae=a", "aclEnabled=false"]) {
    assert.match(loadBrokerConfiguration(given(pair)).configuration.warnings.join(), /is not a known key/);
  }
});

test("a near miss in tls.properties stops the start", () =>
  inDirectory(async (directory) => {
    const path = join(directory, "tls.properties");
    writeFileSync(path, "tsl.server.mode=enforcing\n");
    assert.throws(() => loadBrokerConfiguration(given(`tls.config.file=${path}`)), /mean tls.server.mode/);
  }));

test("a proxy finds its file in Apache's homes, and -pm overrides the file's mode", () =>
  inDirectory(async (home) => {
    writeProxyFile(home, { proxyMode: "local", enableACL: true });
    for (
      const environment of [{ ROCKETMQ_HOME: home }, { RMQ_PROXY_HOME: home, ROCKETMQ_HOME: "/nowhere" }]
    ) {
      const options = given("namesrvAddr=127.0.0.1:9876", "proxyMode=cluster");
      assert.ok(
        loadProxyConfiguration({ ...options, machine: { ...testMachine, environment } }).settings.aclEnable,
      );
    }
  }));

test("the proxy's file sets the gRPC port's keys and certificate, and removes no check", () =>
  inDirectory(async (home) => {
    const load = (keys: object, ...pairs: string[]) =>
      loadBrokerWithProxy(given(...pairs), writeProxyFile(home, keys));
    const own = load(
      { grpcServerPort: 9081, userPropertyMaxNum: 5, tlsCertPath: "/c" },
      "userPropertyMaxNum=7",
    );
    const { grpcPort, grpcMaxUserProperties, tls } = own.configuration.settings;
    assert.deepEqual([grpcPort, grpcMaxUserProperties, tls.server.certPath], [9081, 7, undefined]);
    assert.equal(own.grpcSecurity?.tls?.server.certPath, "/c");

    const looser = { authenticationEnabled: false, authorizationWhitelist: "x", tlsTestModeEnable: true };
    assert.deepEqual(load(looser, ...CLOSED).grpcSecurity, { checks: undefined, tls: undefined });
    assert.throws(() => load({ authenticationEnable: true }), /authenticationEnable is not a key/);
    assert.throws(() => load({ authenticationEnabled: "yes" }), /authenticationEnabled=yes/);
    assert.throws(() => load({ enableACL: true }, ...CLOSED), /both ACL 1.0 and ACL 2.0/);
  }));

test("the proxy's file can require TLS and client certificates, but not waive them", () =>
  inDirectory(async (home) => {
    const checksOf = (keys: object, pairs: string[]) => {
      const loaded = loadBrokerWithProxy(given(...pairs), writeProxyFile(home, keys));
      const { server } = loaded.grpcSecurity?.tls ?? loaded.configuration.settings.tls;
      return [server.mode, server.clientAuth, server.verifiesClients, server.trustCertPath];
    };
    const certificate = ["tls.server.certPath=/c", "tls.server.keyPath=/k"];
    const strict = {
      "tls.server.mode": "enforcing",
      "tls.server.need.client.auth": "require",
      "tls.server.trustCertPath": "/ca",
    };
    const expected = ["enforcing", "require", true, "/ca"];
    assert.deepEqual(checksOf(strict, certificate), expected);
    const pairs = [...certificate, ...Object.entries(strict).map((pair) => pair.join("="))];
    const looser = [
      { "tls.server.mode": "permissive" },
      { "tls.server.need.client.auth": "optional" },
      { "tls.server.authClient": false },
      { "tls.server.trustCertPath": "" },
    ];
    for (const keys of looser) assert.deepEqual(checksOf(keys, pairs), expected, JSON.stringify(keys));
  }));

for (const way of ["its home", "-pc"]) {
  test(`broker --enable-proxy requires signatures on the gRPC port as the file in ${way} says`, () =>
    inDirectory(async (home) => {
      const [port, grpcServerPort] = [await freeBrokerPort(), await freePort()];
      const path = writeProxyFile(home, {
        grpcServerPort,
        authenticationEnabled: true,
        initAuthenticationUser: { username: "root", password: passwordOf("root") },
      });
      const pairs = [
        `storePathRootDir=${join(home, "store")}`,
        `listenPort=${port}`,
        "bindAddress=127.0.0.1",
        "brokerIP1=127.0.0.1",
        "mappedFileSizeCommitLog=4194304",
      ];
      const place = way === "-pc" ? ["-pc", path] : ["--set", `rocketmqHome=${home}`];
      const ready = Promise.withResolvers<void>();
      const stop = Promise.withResolvers<void>();
      const ended = run(["broker", "--enable-proxy", ...place, ...pairs.flatMap((pair) => ["--set", pair])], {
        print() {},
        complain() {},
        ready: () => ready.resolve(),
        stopRequested: stop.promise,
      });
      await Promise.race([ready.promise, ended]);
      const grpc = new TestClient(`http://127.0.0.1:${grpcServerPort}`);
      const remoting = new RemotingClient();
      try {
        assert.equal(await grpc.code("notifyClientTermination", {}), "UNAUTHORIZED");
        assert.equal(await sign(grpc, "root", passwordOf("root")).code("notifyClientTermination", {}), "OK");
        const unsigned = await remoting.request(
          `127.0.0.1:${port}`,
          { code: RequestCode.GET_BROKER_CONFIG },
          30_000,
        );
        assert.equal(unsigned.code, 0);
      } finally {
        grpc.close();
        remoting.close();
        stop.resolve();
      }
      assert.equal(await ended, 0);
    }));
}
