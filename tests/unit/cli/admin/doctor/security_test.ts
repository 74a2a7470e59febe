// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { exposure } from "../../../../../src/cli/admin/doctor/exposure.ts";
import {
  type Authority,
  mutualTlsKeys,
  opensslTest,
  pairsOf,
  tlsArguments,
  withAuthority,
} from "../../../../harness/certificates.ts";
import { startTestCluster } from "../../../../harness/cluster.ts";
import { Rmq } from "../rmq.ts";

const PATIENT = { timeout: 120_000 };
const INITIAL_USER = 'initAuthenticationUser={"username":"operator","password":"12345678"}';

function written({ directory }: Authority, name: string, text: string): string {
  writeFileSync(join(directory, name), text);
  return join(directory, name);
}

/** The code and the main value of each security finding about `server`. */
async function findings(rmq: Rmq, server: string, ...args: string[]): Promise<string[]> {
  const { out } = await rmq.run(["doctor", "--json", ...args]);
  assert.doesNotMatch(out, /12345678/);
  const checks: { code: string; values: Record<string, string> }[] = JSON.parse(out).checks;
  return checks.filter(({ values }) => values.server === server)
    .map(({ code, values }) => `${code} ${values.names ?? values.name ?? values.list ?? ""}`.trim());
}

async function findingsOfBroker(ca: Authority, pairs: string[], ...args: string[]): Promise<string[]> {
  const cluster = await startTestCluster(...pairs);
  const user = ["--access-key", "operator", "--secret-key-file", written(ca, "secret", "12345678")];
  return await findings(new Rmq(cluster.nameServer.address), "broker-a", ...user, ...args).finally(
    cluster.stop,
  );
}

test("the configuration tells which ports are open to whom", () => {
  const users = "authenticationEnabled=true authorizationEnabled=true";
  const closed = "haSecretFile=/a haAllowUnprotected=false tls.server.mode=enforcing";
  for (
    const [pairs, expected] of [
      ["bindAddress=127.0.0.1", "portLocal"],
      ["bindAddress=0.0.0.0", "portOpen"],
      [`${users} ${closed}`, "portNeedsUser"],
      [`${users} ${closed} accessDryRun=true`, "portOpen"],
      [`${users} tls.server.mode=permissive`, "portNeedsUser plainAccepted replicationOpen"],
      [
        `${users} ${closed} haAllowUnprotected=true metricsExporterType=PROM`,
        "portNeedsUser replicationOpen metricsOpen",
      ],
      [
        `authenticationEnabled=true ${closed} authenticationWhitelist=34`,
        "portNeedsUser rightsUnchecked whiteListed",
      ],
      [
        `${closed} tls.server.need.client.auth=require tls.test.mode.enable=true`,
        "portOpen certificateSelfSigned",
      ],
      [`${closed} tls.server.need.client.auth=require tls.server.authClient=true`, "portNeedsCertificate"],
    ]
  ) {
    const entries = new Map(pairs.split(" ").map((pair) => pair.split("=") as [string, string]));
    const found = Array.from(exposure({ server: "a", isBroker: true, entries }), ({ code }) => code);
    assert.equal(found.join(" "), expected, pairs);
  }
});

opensslTest(
  "doctor names a running broker's weak passwords and expiring certificate",
  PATIENT,
  () =>
    withAuthority(async (ca) => {
      const inner = 'innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"short"}';
      const tls = pairsOf(mutualTlsKeys(ca, ca.issue("soon", { days: 5 })));
      const pairs = [...tls, "authenticationEnabled=true", INITIAL_USER, inner];
      assert.deepEqual(await findingsOfBroker(ca, pairs, ...tlsArguments(ca)), [
        "portLocal",
        "certificateExpiring CN=soon",
        "users inner, operator",
        "passwordKnown operator",
        "passwordWeak inner",
      ]);
    }),
);

opensslTest(
  "doctor names the accounts and white lists of ACL 1.0",
  PATIENT,
  () =>
    withAuthority(async (ca) => {
      mkdirSync(join(ca.directory, "conf"));
      const accounts = "accounts: [{accessKey: operator, secretKey: 12345678, admin: true}]";
      written(ca, "conf/plain_acl.yml", `globalWhiteRemoteAddresses: [192.0.2.*]\n${accounts}`);
      assert.deepEqual(
        await findingsOfBroker(ca, ["aclEnable=true", `rocketmqHome=${ca.directory}`]),
        ["portLocal", "users operator", "passwordKnown operator", "whiteListed 192.0.2.*"],
      );
    }),
);

opensslTest(
  "doctor checks the passwords and certificates of a configuration file",
  PATIENT,
  () =>
    withAuthority(async (ca) => {
      const tls = pairsOf(mutualTlsKeys(ca, ca.issueByRequest("old", { days: -1 })));
      const local = [`storePathRootDir=${ca.directory}`, "bindAddress=127.0.0.1", "listenPort=0"];
      const check = (...pairs: string[]) => {
        const file = written(ca, "broker.conf", [...local, ...tls, ...pairs].join("\n"));
        return findings(new Rmq(""), "broker.conf", "--local", "-c", file);
      };
      assert.deepEqual(
        await check(INITIAL_USER),
        ["portLocal", "passwordKnown operator", "certificateExpired CN=old", "certificateOk CN=ca"],
      );
      assert.deepEqual(await check(`tls.server.keyPath=${ca.keyPath}`), ["portLocal", "tlsBroken"]);
    }),
);

test("the open ports include a gRPC port that the configuration does not name", PATIENT, async () => {
  const cluster = await startTestCluster("grpcServerPort=0");
  try {
    const rmq = new Rmq(cluster.nameServer.address);
    // The broker reports the new address but keeps listening on loopback.
    await rmq.run(["broker", "config", "set", "-b", "broker-a", "bindAddress=0.0.0.0"]);
    const { checks } = JSON.parse((await rmq.run(["doctor", "--json"])).out);
    const { values } = checks.find(({ code }) => code === "portOpen");
    assert.equal(values.ports.split(", ").at(-1), cluster.broker.grpcAddress!.split(":")[1]);
  } finally {
    await cluster.stop();
  }
});
