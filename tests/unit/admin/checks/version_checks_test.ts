// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { versionChecks } from "../../../../src/admin/checks/version_checks.ts";
import { OWN_BUILD } from "../../../../src/base/own_build.ts";
import { buildText } from "../../../../src/base/version.ts";
import { encodeJson } from "../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { Dispatch } from "../../../../src/remoting/dispatch.ts";
import { RemotingServer } from "../../../../src/remoting/server.ts";
import { Rmq } from "../../cli/admin/rmq.ts";
import { grpcTest } from "../../grpc/world.ts";

const NEW = { rmqVersion: "0.3.0", rmqCommit: "aaa" };

function report(name: string, info: object, health: object | undefined = undefined) {
  const table = new Map(Object.entries({ brokerVersionDesc: "V5_4_0", ...info }));
  return { broker: { name, id: 0 }, info: table, health };
}

const mixed = (reports, nameServers = []) => versionChecks(reports, nameServers)[0]?.values.versions;

test("brokers differ by version and by commit, and the two releases that say 0.1.0 are told apart", () => {
  assert.equal(mixed([report("a", NEW), report("b", NEW)]), undefined);
  assert.equal(
    mixed([
      report("a", NEW),
      report("b", { ...NEW, rmqCommit: "bbb" }),
      report("c", { rmqVersion: "0.1.0" }, {}),
      report("d", { rmqVersion: "0.1.0" }),
      report("e", {}),
    ]),
    "rmq 0.3.0 (aaa) on a; rmq 0.3.0 (bbb) on b; rmq 0.2.0 on c; rmq 0.1.0 on d; Apache 5.4.0 on e",
  );
});

test("a cluster may combine Apache's name servers with rmq's brokers, and the reverse", () => {
  assert.equal(mixed([report("a", NEW)], [["n:1", undefined]]), undefined);
  assert.equal(mixed([report("a", {})], [["n:1", { version: "0.3.0", commit: "aaa" }]]), undefined);
});

grpcTest("doctor warns of a name server that an upgrade has left out", [], async ({ cluster, defer }) => {
  const warningAt = async (nameServers: string) => {
    const { checks } = JSON.parse((await new Rmq(nameServers).run(["doctor", "--json"])).out);
    return checks.find(({ code }) => code === "mixedVersions")?.finding;
  };
  const { address } = cluster.nameServer;
  assert.equal(await warningAt(address), undefined);

  // A name server of 0.2.0 lists absent brokers, and does not name its build.
  const body = encodeJson({ brokers: [], brokerAddrTable: {}, clusterAddrTable: {} });
  const dispatch = new Dispatch(new Map([[RequestCode.GET_BROKER_CLUSTER_INFO, () => ({ code: 0, body })]]));
  const older = await RemotingServer.listen({ host: "127.0.0.1", port: 0, dispatch });
  defer(() => older.close());
  assert.equal(
    await warningAt(`${address};127.0.0.1:${older.port}`),
    `mixed versions: rmq ${buildText(OWN_BUILD)} on broker-a, namesrv ${address}; ` +
      `rmq 0.2.0 on namesrv 127.0.0.1:${older.port}`,
  );
});
