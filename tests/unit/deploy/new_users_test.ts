// SPDX-License-Identifier: Apache-2.0
/** Which servers get the cluster's users, and from where. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { WHOLE_CLUSTER } from "../../../src/deploy/server_problems.ts";
import type { BrokerSet } from "../../../src/deploy/description.ts";
import { markOf } from "../../../src/deploy/host_state.ts";
import { copyUsers, planUserCopy, userKeepers } from "../../../src/deploy/new_users.ts";
import type { Plan } from "../../../src/deploy/plan.ts";
import { RunningCluster } from "../../../src/deploy/readiness.ts";
import { serversOf, serversOn, titleOf } from "../../../src/deploy/servers.ts";
import type { Output } from "../../../src/cli/command/output.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { RemotingIoError } from "../../../src/remoting/errors.ts";
import { json, userAnswer } from "./model_servers.ts";
import { scriptedCluster } from "./scripted_cluster.ts";
import { HOSTS, MIRROR, SECOND_SET, SET, siteWith } from "./sites.ts";

const TWO_SETS = { sets: [SET, SECOND_SET], mirrors: [MIRROR] };
const everywhere = (name: string) => HOSTS.map((host) => `${name} on ${host}`);

/** Each list has titles of servers. @returns the name of the source, and the targets */
function planned({ added = [], marked = [], withLog = [] }: Record<string, string[]>) {
  const site = siteWith(TWO_SETS);
  const hosts = HOSTS.map((host) => {
    const servers = serversOn(site, host);
    const among = (titles: string[]) => servers.filter((server) => titles.includes(titleOf(server)));
    const config = new Map(among(marked).map((server) => [markOf(server, "users"), ""]));
    return {
      servers,
      added: among(added),
      state: { files: { config }, withLog: among(withLog).map(({ name }) => name) },
    };
  });
  const { source, targets } = planUserCopy({ site, hosts } as unknown as Plan);
  return [source?.name, targets.map(titleOf)];
}

test("a set gets users only if all its members are new and empty, or if an earlier copy has not finished", () => {
  const first = everywhere("broker-a");
  assert.deepEqual(planned({ added: first, withLog: everywhere("broker-b") }), ["broker-b", first]);
  assert.deepEqual(planned({ added: first.slice(1) }), ["broker-a", []]);
  assert.deepEqual(planned({ added: first, withLog: ["broker-a on c"] }), ["broker-a", []]);
  assert.deepEqual(planned({ marked: ["broker-b on c"], withLog: everywhere("broker-b") }), [
    "broker-a",
    everywhere("broker-b"),
  ]);
});

test("new and marked name servers get users, unless the whole cluster is new", () => {
  const added = ["etcd on b", "namesrv on b", "east.mirror on b"];
  assert.deepEqual(planned({ added, marked: ["namesrv on c"] }), ["broker-a", [
    "namesrv on b",
    "namesrv on c",
  ]]);
  assert.deepEqual(planned({ added: ["namesrv", "broker-a", "broker-b"].flatMap(everywhere) }), [
    undefined,
    [],
  ]);
});

/** A whole cluster, in which only the members of broker-a have the user `team`. Each has another password. */
class Running extends RunningCluster {
  readonly masters: Record<string, string | undefined> = { "broker-a": "b", "broker-b": "c" };
  readonly #users: Map<string, Map<string, string>>;

  constructor(
    { changes = {}, absent = [] as string[], catalogState = "apart", down = "", sourceUser = "team" } = {},
  ) {
    const users = new Map<string, Map<string, string>>();
    const cluster = scriptedCluster({}, (address, request) => {
      if (address === down || absent.includes(address.split(":")[0])) {
        throw new RemotingIoError(`${address} is down`);
      }
      if (request.code === RequestCode.GET_CATALOG_STATUS) return json({ state: catalogState });
      if (!users.has(address)) users.set(address, new Map([["admin", "x"], ["inner-2", "y"]]));
      if (address.endsWith(`:${SET.port}`)) users.get(address)!.set(sourceUser, `from ${address}`);
      return userAnswer(users.get(address)!, request);
    });
    super(siteWith({ ...TWO_SETS, ...changes }), cluster, 0, new AbortController().signal, {
      ...WHOLE_CLUSTER,
      absent,
    });
    this.#users = users;
  }

  override async masterOf({ name }: BrokerSet): Promise<string | undefined> {
    return this.masters[name];
  }

  override withRetries(step: () => Promise<void>): Promise<void> {
    return step();
  }

  /** @returns the printed lines, and then each server that has got `team` */
  async copyTo(titles: string[]): Promise<string[]> {
    const lines: string[] = [];
    const out = { line: async (text: string) => void lines.push(text) } as Output;
    const targets = serversOf(this.site).filter((server) => titles.includes(titleOf(server)));
    await copyUsers({ source: this.site.description.sets[0], targets }, this, out);
    const copies = [...this.#users].filter(([address, users]) =>
      !address.endsWith(`:${SET.port}`) && users.has("team")
    );
    return [...lines, ...copies.map(([address, users]) => `${address} ${users.get("team")}`).sort()];
  }
}

const COPYING = "Copying the users of broker-a to the new servers";

test("users are changed at each master with failover, and otherwise at each broker that is up", async () => {
  const keepersOf = async (running: Running) => (await userKeepers(running)).map(({ address }) => address);
  const running = new Running({ absent: ["a"] });
  assert.deepEqual(await keepersOf(running), ["b:9876", "c:9876", "b:10911", "c:10921"]);
  assert.deepEqual(await keepersOf(new Running({ absent: ["a", "c"], changes: { layout: "2m-2s-sync" } })), [
    "b:9876",
    "b:10911",
    "b:10921",
  ]);
  running.masters["broker-b"] = undefined;
  await assert.rejects(keepersOf(running), /broker-b has no master/);
});

test("users go from the source's master to the targets, and to the empty name servers that are up", async () => {
  assert.deepEqual(await new Running({ absent: ["c"] }).copyTo(["namesrv on a"]), [
    COPYING,
    "a:9876 from b:10911",
    "b:9876 from b:10911",
  ]);
  assert.ok((await new Running().copyTo(everywhere("broker-b"))).includes("c:10921 from b:10911"));
  assert.deepEqual(await new Running({ absent: ["a", "b"] }).copyTo([]), [COPYING, "c:9876 from c:10911"]);
});

test("a cluster with only its built-in users copies them to the targets alone", async () => {
  assert.deepEqual(await new Running({ sourceUser: "inner" }).copyTo([]), []);
  assert.deepEqual(await new Running({ sourceUser: "inner" }).copyTo(["namesrv on a"]), [COPYING]);
});

test("no users are copied once the source follows the described catalog", async () => {
  const changes = { catalogSet: "broker-a" };
  const following = new Running({ changes, catalogState: "current" });
  assert.deepEqual(await following.copyTo(["namesrv on a"]), [
    "The new servers copy the catalog of broker-a",
  ]);
  assert.deepEqual(await following.copyTo([]), []);
  for (const running of [new Running({ changes }), new Running({ catalogState: "current" })]) {
    assert.deepEqual((await running.copyTo([])).slice(0, 2), [COPYING, "a:9876 from b:10911"]);
  }
});

test("a failed copy says what the new servers lack", async () => {
  await assert.rejects(
    new Running({ down: "c:10921" }).copyTo(everywhere("broker-b")),
    /c:10921 is down.*\nThe new servers lack your users\. Repeat the command\./,
  );
});
