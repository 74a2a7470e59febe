// SPDX-License-Identifier: Apache-2.0
/** Jobs whose cost must not grow with the rules, users and subscribers of a shared cluster. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { AccessControl } from "../../../src/access/control.ts";
import { userScheme } from "../../../src/access/users/scheme.ts";
import { userOf } from "../../../src/access/users/user.ts";
import { Users } from "../../../src/access/users/users.ts";
import { usersFileIn } from "../../../src/broker/access.ts";
import { TopicMapping } from "../../../src/mqtt/messages/topics.ts";
import { Rights } from "../../../src/mqtt/rights.ts";
import { hostAddress } from "../../../src/remoting/host_address.ts";
import { allow } from "../../unit/access/closed_broker.ts";
import { addFleet, copyFleet, device } from "../../unit/access/fleet.ts";
import { startFeedWorld } from "../../unit/amqp/feed_world.ts";
import { memoryBrokerConfig } from "../../harness/memory_broker.ts";
import type { Job } from "./jobs.ts";
import type { Site } from "./site.ts";

const ROUNDS = 30;
const CHANGES = 10;
const CHECKS = 10_000;
const MESSAGES = 50;
const CHECKED = {
  authenticationEnabled: true,
  authorizationEnabled: true,
  authenticationWhitelist: [],
  authorizationWhitelist: [],
};

function storedUsers({ files, directory }: Site, name: string): Users {
  files.makeDirectory(join(directory, name));
  return new Users(usersFileIn(files, join(directory, name, "users.json")));
}

export const SHARING_JOBS: readonly Job[] = [
  {
    name: "rules",
    rounds: ROUNDS,
    operation: "check an MQTT publish",
    unit: "rules of its user",
    size: 10_000,
    shortSize: 1000,
    prepare({ clock }, size) {
      const users = new Users();
      const prefixAt = (index: number) => `devices/${String(index).padStart(7, "0")}/`;
      const rules = Array.from({ length: size }, (_, index) => allow(`Topic:${prefixAt(index)}*`, "Pub"));
      users.put(userOf({ username: "gateway", password: "secret" }, rules));
      const access = new AccessControl(userScheme(users, CHECKED), clock, () => false);
      const login = { clientId: "c", username: "gateway", password: new TextEncoder().encode("secret") };
      const mapping = new TopicMapping("MQTT_DEFAULT", () => false);
      const rights = new Rights({ access, mapping }, hostAddress("127.0.0.1", 1), login);
      return Promise.resolve(() => {
        for (let count = 0; count < CHECKS; count++) {
          assert.equal(rights.refusalToPublish(`${prefixAt(count % size)}state`, "devices"), undefined);
        }
        return Promise.resolve(CHECKS);
      });
    },
  },
  {
    name: "user",
    rounds: ROUNDS,
    operation: "change a user and save it",
    unit: "users",
    size: 1_000_000,
    shortSize: 10_000,
    prepare(site, size) {
      const users = addFleet(storedUsers(site, "master"), size);
      return Promise.resolve((round) => {
        for (let index = 0; index < CHANGES; index++) users.put(device(index, `password ${round}`));
        return Promise.resolve(CHANGES);
      });
    },
  },
  ...[false, true].map((isIdle): Job => ({
    name: isIdle ? "idle-proxy" : "user-copy",
    rounds: ROUNDS,
    operation: isIdle ? "find that no user has changed, as a proxy does each second" : "copy a changed user",
    unit: "users",
    size: 1_000_000,
    shortSize: 5000,
    async prepare({ counts }, size) {
      const [master, copy] = [addFleet(new Users(), size), new Users()];
      await copyFleet(copy, master);
      return async (round) => {
        for (let index = 0; index < CHANGES; index++) {
          if (!isIdle) master.put(device(index, `password ${round}`));
          await copyFleet(copy, master, (byteCount) => counts.encodedBytes += byteCount);
        }
        assert.deepEqual(copy.tree.branchSums, master.tree.branchSums);
        return CHANGES;
      };
    },
  })),
  ...[true, false].map((isIndexed): Job => ({
    name: isIndexed ? "selectors" : "range-selectors",
    rounds: ROUNDS,
    operation: isIndexed
      ? "send to a JMS topic, of whose selectors `id = N` one matches"
      : "the same with `id BETWEEN N AND N`, per subscriber",
    unit: "subscribers",
    size: 1000,
    shortSize: 200,
    async prepare(site, size) {
      const { peer } = (await site.startBroker({ topics: 0, groups: 0, topicsPerGroup: 0 }))();
      const broker = { ask: (request: never) => peer.request(request, Infinity) };
      const world = await startFeedWorld(broker as never, site.clock, memoryBrokerConfig());
      let deliveredCount = 0;
      for (let id = 0; id < size; id++) {
        await world.subscribe(
          isIndexed ? `id = ${id}` : `id BETWEEN ${id} AND ${id}`,
          () => deliveredCount++,
        );
      }
      return async () => {
        deliveredCount = 0;
        for (let count = 0; count < MESSAGES; count++) {
          await world.publish("hello", { id: String(count % 10) });
          while (deliveredCount <= count) await setImmediate();
        }
        return isIndexed ? MESSAGES : MESSAGES * size;
      };
    },
  })),
];
