// SPDX-License-Identifier: Apache-2.0
/** The settings that follow from a description. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { parse } from "yaml";
import { settingsIn } from "../../../src/deploy/host_state.ts";
import {
  configurationOf,
  hasSecretSetting,
  publicSettingsOf,
  type Settings,
} from "../../../src/deploy/server_settings.ts";
import { serversOn } from "../../../src/deploy/servers.ts";
import { localSite, type Site } from "../../../src/deploy/site.ts";
import { SECOND_SET, SET, siteWith } from "./sites.ts";

const PASSWORDS = { admin: "of admin", inner: "of inner", innerUser: "inner", etcd: undefined };

const serverOn = (site: Site, name: string, host = "b") =>
  serversOn(site, host).find((one) => one.name === name)!;
const textOf = (site: Site, name: string, host?: string) =>
  configurationOf(site, serverOn(site, name, host), PASSWORDS);

/** @param expected undefined for a key that must be missing */
function assertHas(text: string, expected: Settings): void {
  const settings = settingsIn(text);
  assert.deepEqual(
    Object.keys(expected).map((key) => [key, settings.get(key)]),
    Object.entries(expected).map(([key, value]) => [key, value?.toString()]),
  );
}

test("a broker with failover checks every caller, and has the ports of its set", () => {
  assertHas(textOf(siteWith({ sets: [{ ...SET, mqttPort: 1883 }, SECOND_SET] }), "broker-a"), {
    "authenticationEnabled": true,
    "authorizationEnabled": true,
    "haTlsEnable": true,
    "haTrustCertPath": "/etc/rmq/prod/ca.pem",
    "tls.server.certPath": "/etc/rmq/prod/server.pem",
    "tls.client.verifyHostname": undefined,
    "bindAddress": "0.0.0.0",
    "listenPort": 10911,
    "haListenPort": 10912,
    "mqttPort": 1883,
    "amqpPort": undefined,
    "enableControllerMode": true,
    "brokerElectionPriority": 2,
    "brokerId": undefined,
    "controllerPreferredMasterDelay": undefined,
  });
});

test("a name server checks every caller, and its console asks it first", () => {
  assertHas(textOf(siteWith(), "namesrv"), {
    namesrvAuthenticationEnabled: true,
    consoleUrl: "https://b:8876",
    consoleNamesrvAddr: "b:9876;a:9876;c:9876",
    enableControllerInNamesrv: true,
    controllerEtcdEndpoints: "https://a:9879;https://b:9879;https://c:9879",
    controllerEtcdTrustCertPath: "/etc/rmq/prod/etcd-ca.pem",
    controllerEtcdKeyPath: "/etc/rmq/prod/etcd.key",
    controllerPreferredMasterDelay: undefined,
    minInSyncReplicas: undefined,
  });
  assertHas(textOf(siteWith({ etcd: { endpoints: ["https://e:2379"], caFile: "ca" } }), "namesrv"), {
    controllerEtcdTrustCertPath: "/etc/rmq/prod/etcd-ca.pem",
    controllerEtcdKeyPath: undefined,
  });
});

test("classic sets have fixed roles, and no setting of a controller", () => {
  const site = siteWith({ layout: "2m-2s-async", sets: [SET, SECOND_SET] });
  assertHas(textOf(site, "broker-a", "a"), {
    brokerId: 0,
    brokerRole: "ASYNC_MASTER",
    minInSyncReplicas: undefined,
  });
  assertHas(textOf(site, "broker-a", "c"), {
    brokerId: 2,
    brokerRole: "SLAVE",
    enableControllerMode: undefined,
  });
  assert.doesNotMatch(textOf(site, "namesrv"), /controller/i);
});

test("a description overrides the defaults, each section for its own kind of server", () => {
  const site = siteWith({
    brokerSettings: { minInSyncReplicas: 1 },
    nameServerSettings: { "tls.server.mode": "permissive" },
  });
  assertHas(textOf(site, "broker-a"), { "minInSyncReplicas": 1, "tls.server.mode": "enforcing" });
  assertHas(textOf(site, "namesrv"), { "tls.server.mode": "permissive" });
  assert.throws(
    () => textOf(siteWith({ nameServerSettings: { fileReservedTime: 1 } }), "namesrv"),
    /nameServerSettings has the unknown key fileReservedTime/,
  );
  assert.throws(
    () => textOf(siteWith({ brokerSettings: { storePathCommitLog: "/log" } }), "broker-a"),
    /can't set storePathCommitLog/,
  );
});

test("etcd admits only holders of its own certificates, and each member has its place among its peers", () => {
  const settings = parse(textOf(siteWith(), "etcd"));
  const keys = ["name", "initial-cluster", "enable-grpc-gateway", "pre-vote"];
  assert.deepEqual(keys.map((key) => settings[key]), [
    "etcd-2",
    "etcd-1=https://a:9880,etcd-2=https://b:9880,etcd-3=https://c:9880",
    true,
    true,
  ]);
  for (const side of ["client", "peer"]) {
    const security = settings[`${side}-transport-security`];
    assert.deepEqual([security["client-cert-auth"], security["trusted-ca-file"]], [
      true,
      "/etc/rmq/prod/etcd-ca.pem",
    ]);
  }
});

test("no server of a trial listens beyond this machine", () => {
  const site = localSite("/tmp/prod", siteWith().description, 20_000);
  for (const name of ["etcd", "namesrv", "broker-a"]) {
    assert.deepEqual([...new Set(textOf(site, name).match(/\d+\.\d+\.\d+\.\d+/g))], ["127.0.0.1"], name);
  }
});

test("public settings are a server's own, without passwords and without a console", () => {
  const site = siteWith({ brokerSettings: { fileReservedTime: 1 } });
  const hidden = ["initAuthenticationUser", "innerClientAuthenticationCredentials"];
  for (const name of ["namesrv", "broker-a"]) {
    const shown = Object.entries(publicSettingsOf(site, serverOn(site, name))).filter(([, value]) =>
      value !== undefined
    );
    assert.deepEqual(
      new Map(shown.map(([key, value]) => [key, String(value)])),
      new Map(
        [...settingsIn(textOf(site, name))].filter(([key]) =>
          !hidden.includes(key) && !key.startsWith("console")
        ),
      ),
    );
  }
  assert.deepEqual(publicSettingsOf(site, serverOn(site, "etcd")), parse(textOf(site, "etcd")));
});

test("one secret among the settings of either section makes a description secret", () => {
  const cases = [
    { brokerSettings: { fileReservedTime: 1 } },
    { brokerSettings: { fileReservedTime: 1, objectStoreSecretKey: "x" } },
    { nameServerSettings: { controllerEtcdPassword: "x" } },
  ];
  assert.deepEqual(cases.map((changes) => hasSecretSetting(siteWith(changes).description)), [
    false,
    true,
    true,
  ]);
});
