// SPDX-License-Identifier: Apache-2.0
/** What a follower believes, and what a change costs it. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { Quotas } from "../../../src/access/quotas/quotas.ts";
import { userOf } from "../../../src/access/users/user.ts";
import { NO_CHANGE, Users } from "../../../src/access/users/users.ts";
import { Follower } from "../../../src/catalog/follower.ts";
import { advanced, type History, includes, stampOf, withNewTerm } from "../../../src/catalog/history.ts";
import type { ConfirmedPart } from "../../../src/catalog/questions.ts";
import { Replica } from "../../../src/catalog/replica.ts";
import { type RowChanges, RowTree } from "../../../src/catalog/rows.ts";
import { answerSealed, sealedAsk, type Transport } from "../../../src/catalog/sealed.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { until } from "../../harness/until.ts";
import { catalogTest } from "./cluster.ts";

const SECRET = "password-of-inner";
const userNamed = (username: string) => userOf({ username, password: "secret" });

/** A server's tables, in memory. */
class Server {
  readonly users = new Users();
  readonly tree = new RowTree();
  readonly replica = new Replica({
    file: { path: "state", read: () => undefined, write() {} },
    secret: SECRET,
    users: this.users,
    broker: {
      rows: { tree: this.tree, change: (changes) => this.change(changes) },
      quotas: new Quotas(new ManualClock()),
      replaceQuotas() {},
      hasDefinitions: () => false,
    },
  });

  change(changes: RowChanges): void {
    for (const [key, text] of changes) {
      text === undefined ? this.tree.delete(key) : this.tree.set({ key, text });
    }
  }

  /** Answers as a home with this history does. */
  transport(history: History, secret = SECRET): Transport {
    return async (_code, _fields, body) => {
      const response = await answerSealed(
        body,
        secret,
        (question) =>
          question.kind === "watch"
            ? { history }
            : this.replica.partOf((question as ConfirmedPart).part, SECRET),
      );
      return response.body as Uint8Array;
    };
  }

  /** Copies once, as after a start. */
  follow(transport: Transport): Promise<void> {
    const ask = sealedAsk(transport, SECRET);
    const link = { ask, change: ask };
    return new Follower({ clock: new ManualClock(), name: "broker-b", link, replica: this.replica }).join();
  }
}

test("a follower applies no stale, plain, foreign or replayed answer", async () => {
  const [old, home, follower] = [new Server(), new Server(), new Server()];
  const before = withNewTerm(undefined, "broker-a");
  old.users.put(userNamed("alice"));
  const recorded: Uint8Array[] = [];
  await follower.follow(async (...request) => {
    recorded.push((await old.transport(before)(...request))!);
    return recorded.at(-1)!;
  });
  assert.ok(follower.users.get("alice"));
  home.users.put(userNamed("bob"));
  const after = advanced(before);
  await follower.follow(home.transport(after));

  await assert.rejects(follower.follow(old.transport(before)), /lacks changes/);
  const restored = advanced(advanced(withNewTerm(before, "broker-a")));
  await assert.rejects(follower.follow(old.transport(restored)), /lacks changes/);
  await assert.rejects(follower.follow(() => Promise.resolve(recorded.shift()!)), /not sealed/);
  const plain = Buffer.from(JSON.stringify({ answer: { history: advanced(after) } }));
  await assert.rejects(follower.follow(() => Promise.resolve(plain)), /not sealed/);
  await assert.rejects(follower.follow((_code, _fields, body) => Promise.resolve(body)), /not sealed/);
  await assert.rejects(
    follower.follow(old.transport(advanced(after), "another password")),
    /only super users/,
  );
  assert.deepEqual([follower.users.get("alice"), follower.replica.stamp], [undefined, stampOf(after)]);
});

test("a history is bounded, and still includes the stamps of its first terms", () => {
  const first = withNewTerm(undefined, "broker-a");
  let history = first;
  for (let count = 0; count < 500; count++) history = withNewTerm(history, "broker-a");
  assert.equal(history.terms.length, 200);
  assert.ok(includes(history, stampOf(first)));
  assert.ok(!includes(history, { ...stampOf(history), term: "another" }));
});

test("a change of a user and a topic takes the same requests, and nearly the same bytes, in ten times the catalog", async () => {
  const costAt = async (size: number) => {
    const [home, follower] = [new Server(), new Server()];
    const names = Array.from({ length: size }, (_, index) => `name-${index}`);
    home.users.apply({ ...NO_CHANGE, users: names.map(userNamed), isEdited: true });
    home.change(new Map(names.map((name) => [name, "row"])));
    const history = withNewTerm(undefined, "broker-a");
    await follower.follow(home.transport(history));
    assert.deepEqual([follower.users.tree.size, follower.tree.size], [size, size]);
    home.users.put(userNamed("new"));
    home.change(new Map([["name-1", undefined]]));
    const cost = { requestCount: 0, byteCount: 0 };
    await follower.follow(async (...request) => {
      const body = (await home.transport(advanced(history))(...request))!;
      cost.requestCount++;
      cost.byteCount += body.length;
      return body;
    });
    assert.deepEqual([follower.users.tree.size, follower.tree.size], [size + 1, size - 1]);
    return cost;
  };
  const [small, large] = [await costAt(1000), await costAt(10_000)];
  assert.equal(large.requestCount, small.requestCount);
  assert.ok(large.byteCount < small.byteCount * 1.05, `${large.byteCount} bytes against ${small.byteCount}`);
});

catalogTest("an idle cluster copies nothing", async (cluster) => {
  await cluster.createUser("alice");
  await cluster.settled();
  const kinds: string[] = [];
  cluster.losesQuestion = (_, kind) => kinds.push(kind) < 0;
  await until(() => kinds.length >= 2);
  assert.deepEqual(new Set(kinds), new Set(["watch"]));
});
