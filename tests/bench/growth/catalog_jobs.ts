// SPDX-License-Identifier: Apache-2.0
/** Changes of the catalog. Their cost is the sum of the home's, a following master's and a slave's. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { join } from "node:path";
import { Admission } from "../../../src/access/admission.ts";
import { Quotas } from "../../../src/access/quotas/quotas.ts";
import { Users } from "../../../src/access/users/users.ts";
import { updateUser } from "../../../src/admin/users.ts";
import { usersFileIn } from "../../../src/broker/access.ts";
import { SetReplica } from "../../../src/broker/catalog/set_replica.ts";
import type { BrokerContext } from "../../../src/broker/context.ts";
import { Groups } from "../../../src/broker/groups/groups.ts";
import { groupCopier, topicCopier } from "../../../src/broker/replication/tables/definition_copy.ts";
import { Topics } from "../../../src/broker/topics/topics.ts";
import { Follower } from "../../../src/catalog/follower.ts";
import { withNewTerm } from "../../../src/catalog/history.ts";
import { STATE_FILE } from "../../../src/catalog/replica.ts";
import { sealedAsk } from "../../../src/catalog/sealed.ts";
import { groupConfig, groupConfigToJson } from "../../../src/protocol/bodies/subscription_group.ts";
import { topicConfig, topicConfigToJson } from "../../../src/protocol/bodies/topic_config.ts";
import { encodeJson } from "../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { type AdminPeer, ask } from "../../../src/requests/ask.ts";
import { putGroup } from "../../../src/requests/groups.ts";
import { MasterApi } from "../../../src/requests/master_api.ts";
import { putTopic } from "../../../src/requests/topics.ts";
import { passwordOf, ROOT_USER, signed } from "../../unit/access/closed_broker.ts";
import { addFleet, deviceAt } from "../../unit/access/fleet.ts";
import { SYSTEM_TOPICS } from "../../harness/system_topics.ts";
import type { Job } from "./jobs.ts";
import { groupAt, type Site, topicAt } from "./site.ts";

const ROUNDS = 10;
const CHANGES = 10;
const BATCH = 1000;
const CREDENTIALS = { accessKey: "root", secretKey: passwordOf("root") };

interface Sizes {
  readonly topics?: number;
  readonly groups?: number;
  readonly users?: number;
}

/** The tables of a broker other than the home's master. */
function openMember(site: Site, folder: string, brokerName: string) {
  const storeDirectory = join(site.directory, folder);
  const place = { files: site.files, clock: site.clock, directory: join(storeDirectory, "config") };
  site.files.makeDirectory(place.directory);
  const settings = () => ({
    brokerName,
    storeDirectory,
    innerCredentials: CREDENTIALS,
    autoCreateTopic: false,
    autoCreateGroup: false,
    createSystemGroups: false,
  });
  const topics = Topics.open({ ...place, settings, ...SYSTEM_TOPICS });
  const groups = Groups.open({ ...place, settings });
  const users = new Users(usersFileIn(site.files, join(place.directory, "users.json")));
  const quotas = new Quotas(site.clock, () => false);
  const context = { ...place, settings, onStop() {} } as unknown as BrokerContext;
  const copy = new SetReplica(context, {
    topics,
    groups,
    users,
    quotas,
    admission: new Admission(undefined),
    accessCopySteps: [],
    replaceQuotas() {},
    renewLease() {},
  });
  return { topics, groups, users, copy };
}

async function startHome(site: Site, { topics = 0, groups = 0, users = 0 }: Sizes): Promise<() => AdminPeer> {
  const config = join(site.directory, "store", "config");
  site.files.makeDirectory(config);
  addFleet(new Users(usersFileIn(site.files, join(config, "users.json"))), users);
  const state = { isMember: true, history: withNewTerm(undefined, "broker-a") };
  site.files.replace(join(config, STATE_FILE), Buffer.from(JSON.stringify(state)));
  const connect = await site.startBroker({ topics: 0, groups: 0, topicsPerGroup: 0 }, [
    "catalogSet=broker-a",
    ROOT_USER,
    `innerClientAuthenticationCredentials=${JSON.stringify(CREDENTIALS)}`,
  ]);
  const connectSigned = (): AdminPeer => {
    const { peer, ...rest } = connect();
    return {
      ...rest,
      peer: { request: (request, timeoutMs) => peer.request(signed("root", request), timeoutMs) },
    };
  };
  const create = async (code: number, member: string, count: number, rowAt: (index: number) => unknown) => {
    for (let from = 0; from < count; from += BATCH) {
      const rows = Array.from({ length: Math.min(BATCH, count - from) }, (_, at) => rowAt(from + at));
      await ask(connectSigned(), code, undefined, encodeJson({ [member]: rows }));
    }
  };
  await create(
    RequestCode.UPDATE_AND_CREATE_TOPIC_LIST,
    "topicConfigList",
    topics,
    (index) => topicConfigToJson(topicConfig(topicAt(index))),
  );
  await create(
    RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST,
    "groupConfigList",
    groups,
    (index) => groupConfigToJson(groupConfig(groupAt(index))),
  );
  return connectSigned;
}

/** The home answers a change once the follower has it. The slave copies when it is told to. */
async function startCluster(site: Site, sizes: Sizes) {
  const connect = await startHome(site, sizes);
  const following = openMember(site, "follower", "broker-b");
  const { replica, tables } = following.copy;
  const toHome = new MasterApi(connect().peer);
  const askHome = sealedAsk((...request) => toHome.body(...request), CREDENTIALS.secretKey);
  const follower = new Follower({
    clock: site.clock,
    name: "broker-b",
    link: { ask: askHome, change: askHome },
    replica,
    apply: (changes) => tables.apply(changes ?? tables.allRows()),
  });
  site.onClose(() => follower.stop());
  await follower.start();

  const slave = openMember(site, "slave", "broker-a");
  const deletedTopics = { adopt() {}, forgetMessages: () => Promise.resolve() };
  const copied = { ...slave, offsets: { removeTopic() {} }, deletedTopics };
  const steps = [slave.copy.copyStep.copy, topicCopier(copied), groupCopier(copied)];
  const master = new MasterApi(connect().peer);
  const copyToSlave = async () => {
    for (const step of steps) await step(master);
    slave.groups.sync();
  };
  await copyToSlave();
  return { home: connect(), following, slave, copyToSlave };
}

type Cluster = Awaited<ReturnType<typeof startCluster>>;

/** @param change makes one change @param isCopied checks it, once the slave has copied */
function catalogJob(
  job: Pick<Job, "name" | "operation" | "size" | "shortSize"> & { readonly unit: keyof Sizes },
  change: (home: AdminPeer, value: number) => Promise<unknown>,
  isCopied: (cluster: Cluster, value: number) => boolean,
): Job {
  return {
    ...job,
    rounds: ROUNDS,
    async prepare(site, size) {
      const cluster = await startCluster(site, { [job.unit]: size });
      return async (round) => {
        for (let step = 0; step < CHANGES; step++) {
          const value = 1000 + round * CHANGES + step;
          await change(cluster.home, value);
          await cluster.copyToSlave();
          assert.ok(isCopied(cluster, value));
        }
        return CHANGES;
      };
    },
  };
}

export const CATALOG_JOBS: readonly Job[] = [
  catalogJob(
    {
      name: "catalog-topic",
      operation: "create a topic in the catalog, and copy it",
      unit: "topics",
      size: 100_000,
      shortSize: 2500,
    },
    (home, value) => putTopic(home, topicConfig(`new-${value}`)),
    ({ following, slave }, value) =>
      following.copy.tables.topicRow(`new-${value}`) !== undefined && slave.topics.has(`new-${value}`),
  ),
  catalogJob(
    {
      name: "catalog-group",
      operation: "change a group in the catalog, and copy it",
      unit: "groups",
      size: 50_000,
      shortSize: 2500,
    },
    (home, value) => putGroup(home, groupConfig(groupAt(0), { retryMaxTimes: value })),
    ({ following, slave }, value) =>
      [following, slave].every(({ groups }) => groups.get(groupAt(0))?.retryMaxTimes === value),
  ),
  catalogJob(
    {
      name: "catalog-user",
      operation: "change a user in the catalog, and copy it",
      unit: "users",
      size: 1_000_000,
      shortSize: 10_000,
    },
    (home, value) => updateUser(home, { username: deviceAt(0), password: `password-${value}` }),
    ({ following, slave }, value) =>
      [following, slave].every(({ users }) => users.get(deviceAt(0))?.secret === `password-${value}`),
  ),
  catalogJob(
    {
      name: "catalog-idle",
      operation: "find that no table has changed, as a slave does",
      unit: "topics",
      size: 100_000,
      shortSize: 2500,
    },
    () => Promise.resolve(),
    ({ slave }) => slave.topics.has(topicAt(0)),
  ),
];
