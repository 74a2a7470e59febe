// SPDX-License-Identifier: Apache-2.0
/** What a deployment asks of a cluster with a catalog, and when it leaves the catalog alone. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { answerSealed } from "../../../src/catalog/sealed.ts";
import { dropFromCatalog, followsCatalog } from "../../../src/admin/catalog/home.ts";
import {
  handOverCatalog,
  movesCatalog,
  recoverCatalog,
  serversWithoutCatalog,
} from "../../../src/deploy/catalog.ts";
import type { Plan } from "../../../src/deploy/plan.ts";
import { serversOf, serversOn, titleOf } from "../../../src/deploy/servers.ts";
import type { CatalogStatus } from "../../../src/protocol/bodies/catalog.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { RemotingIoError } from "../../../src/remoting/errors.ts";
import { json } from "./model_servers.ts";
import { scriptedCluster, SECRET } from "./scripted_cluster.ts";
import { HOSTS, MIRROR, SECOND_SET, SET, siteWith } from "./sites.ts";

const [MASTER_A, SLAVE_A, MASTER_B, SLAVE_B] = ["a:10911", "b:10911", "b:10921", "c:10921"];
const REGISTERED = { "broker-a": { 0: MASTER_A, 2: SLAVE_A }, "broker-b": { 0: MASTER_B, 2: SLAVE_B } };

const siteOf = (catalogSet: string | undefined) =>
  siteWith({ sets: [SET, SECOND_SET], mirrors: [MIRROR], catalogSet });
const status = (home: string, state: CatalogStatus["state"], counter = 1, problem?: string) => (
  { home, state, stamp: { term: "t", counter }, problem }
);

/** @param statuses by address. Other servers have no catalog. */
function clusterWith(
  statuses: Record<string, object | "down">,
  { confirmed = ["broker-a", "broker-b"], registered = REGISTERED as Parameters<typeof scriptedCluster>[0] } =
    {},
) {
  const asked: string[] = [];
  const changes: unknown[] = [];
  const cluster = scriptedCluster(registered, (address, { code, body }) => {
    if (statuses[address] === "down") throw new RemotingIoError(`${address} refuses connections`);
    if (code === RequestCode.GET_CATALOG_STATUS) {
      asked.push(address);
      return statuses[address] ? json(statuses[address]) : undefined;
    }
    if (code === RequestCode.ADOPT_CATALOG) {
      changes.push(`${address} adopts ${JSON.parse(new TextDecoder().decode(body)).source ?? "the home's"}`);
      return {};
    }
    if (code !== RequestCode.ASK_CATALOG) return undefined;
    return answerSealed(body!, SECRET, (question) => {
      if (question.kind === "state") {
        return { history: { terms: [(statuses[address] as CatalogStatus).stamp], forgottenCounter: 0 } };
      }
      changes.push([address, question]);
      return { confirmed };
    });
  });
  return { cluster, asked, changes };
}

test("a server is waited for while it copies the described catalog, or fails to reach its home", async () => {
  const waitedFor = async (statuses: Parameters<typeof clusterWith>[0], site = siteOf("broker-a")) =>
    (await serversWithoutCatalog(site, clusterWith(statuses).cluster, serversOf(site))).map(({ server }) =>
      titleOf(server)
    );
  const statuses = {
    "a:9876": status("broker-a", "waiting"),
    "b:9876": status("broker-a", "apart", 1, "it has tables of its own"),
    "c:9876": "down" as const,
    [MASTER_A]: status("broker-a", "current"),
    [SLAVE_B]: status("broker-b", "waiting"),
    [MASTER_B]: status("broker-a", "current", 1, "the home does not answer"),
  };
  assert.deepEqual(await waitedFor(statuses), ["namesrv on a", "broker-b on b"]);
  const moving = { [MASTER_A]: status("broker-a", "waiting"), [SLAVE_A]: status("broker-b", "current") };
  assert.deepEqual(await waitedFor({ ...statuses, ...moving }), ["broker-a on a"]);
  assert.deepEqual(await waitedFor({ ...statuses, [MASTER_A]: status("broker-a", "frozen") }), []);
});

test("only name servers and brokers are asked for the catalog, and none if the cluster has none", async () => {
  for (
    const [catalogSet, expected] of [[undefined, []], ["broker-a", ["b:9876", SLAVE_A, MASTER_B]]] as const
  ) {
    const site = siteOf(catalogSet);
    const { cluster, asked } = clusterWith({});
    assert.deepEqual([await serversWithoutCatalog(site, cluster, serversOn(site, "b")), asked], [
      [],
      expected,
    ]);
  }
});

test("a broker follows the catalog unless it has none, or is apart", async () => {
  const states = [undefined, "apart", "waiting", "current", "frozen"] as const;
  const answers = states.map((state) =>
    followsCatalog(clusterWith(state ? { [MASTER_A]: status("broker-a", state) } : {}).cluster.at(MASTER_A))
  );
  assert.deepEqual(await Promise.all(answers), [false, false, true, true, true]);
});

test("the catalog moves while any deployed file names another home, and never together with new servers", () => {
  const moves = (catalogSet: string | undefined, deployed: (string | undefined)[], grownHost?: string) => {
    const site = siteOf(catalogSet);
    const hosts = HOSTS.map((host, at) => ({
      servers: serversOn(site, host),
      added: host === grownHost ? serversOn(site, host).slice(-1) : [],
      state: {
        files: {
          config: new Map(deployed[at] ? [["broker-a.properties", `catalogSet=${deployed[at]}`]] : []),
        },
      },
    }));
    return movesCatalog({ site, hosts } as unknown as Plan);
  };
  assert.equal(moves("broker-b", ["broker-b", undefined, "broker-a"]), true);
  assert.equal(moves("broker-b", ["broker-b", "broker-b"], "c"), false);
  assert.equal(moves("broker-b", []), false);
  assert.equal(moves(undefined, ["broker-a"], "c"), false);
  assert.throws(() => moves("broker-b", ["broker-a"], "c"), /Deploy them with catalogSet: broker-a, then/);
});

test(
  "the master of the former home hands the catalog over, until the successor is a home itself",
  async () => {
    const site = siteOf("broker-a");
    const handOver = async (...args: Parameters<typeof clusterWith>) => {
      const { cluster, changes } = clusterWith(...args);
      await handOverCatalog(site, cluster);
      return changes;
    };
    const current = status("broker-b", "current");
    const before = {
      [MASTER_A]: current,
      [SLAVE_A]: status("broker-a", "current"),
      [MASTER_B]: current,
      [SLAVE_B]: current,
    };
    assert.deepEqual(await handOver(before), [[MASTER_B, { kind: "handOver", successor: "broker-a" }]]);
    await assert.rejects(
      handOver(before, { confirmed: ["broker-b"] }),
      /broker-a has not copied the catalog/,
    );
    assert.deepEqual(await handOver({ ...before, [MASTER_A]: status("broker-a", "frozen") }), []);
    assert.deepEqual(await handOver({ ...before, [MASTER_B]: status("broker-b", "frozen") }), []);
    assert.deepEqual(await handOver({}), []);
  },
);

test("a removed set is dropped at the master of the home, if that keeps a catalog", async () => {
  const drop = async (state: CatalogStatus["state"]) => {
    const { cluster, changes } = clusterWith({
      [MASTER_A]: status("broker-b", state),
      [MASTER_B]: status("broker-b", state),
    });
    await dropFromCatalog(cluster, "broker-b", "broker-c");
    return changes;
  };
  assert.deepEqual(await drop("current"), [[MASTER_B, {
    kind: "setRemoval",
    set: "broker-c",
  }]]);
  assert.deepEqual(await drop("apart"), []);
});

test("a home adopts the newest copy of a master if it is frozen, or if another home is ahead", async () => {
  const recover = async (ofHome: object, ofOther: object, site = siteOf("broker-b")) => {
    const { cluster, changes } = clusterWith({
      [MASTER_A]: ofOther,
      [SLAVE_A]: status("broker-a", "current", 99),
      [MASTER_B]: ofHome,
    });
    await recoverCatalog(site, cluster, () => {});
    return changes;
  };
  const adoption = (source: string) => [`${MASTER_B} adopts ${source}`, `${MASTER_A} adopts the home's`];
  const [frozen, current] = [status("broker-b", "frozen", 5), status("broker-b", "current", 5)];
  assert.deepEqual(await recover(frozen, status("broker-b", "current", 6)), adoption(MASTER_A));
  assert.deepEqual(await recover(frozen, status("broker-b", "current", 4)), adoption("the home's"));
  assert.deepEqual(await recover(current, status("broker-a", "current", 6)), adoption(MASTER_A));
  assert.deepEqual(await recover(current, status("broker-a", "current", 5)), []);
  assert.deepEqual(await recover(current, status("broker-b", "current", 6)), []);
  assert.deepEqual(await recover(frozen, current, siteOf(undefined)), []);
});

test("the catalog is not recovered while a master, which may have the newest copy, is away", async () => {
  const statuses = { [MASTER_A]: "down" as const, [MASTER_B]: status("broker-b", "frozen") };
  for (const registered of [REGISTERED, { ...REGISTERED, "broker-a": { 2: SLAVE_A } }]) {
    const { cluster, changes } = clusterWith(statuses, { registered });
    await assert.rejects(
      recoverCatalog(siteOf("broker-b"), cluster, assert.fail),
      /the master of broker-a does not answer/,
    );
    assert.deepEqual(changes, []);
  }
});
