// SPDX-License-Identifier: Apache-2.0
/** Several people use one console, and it may share its process with a broker. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { matcher } from "../../../src/admin/names.ts";
import { Previews } from "../../../src/console/changes/previews.ts";
import { Sessions } from "../../../src/console/login/sessions.ts";
import { logged } from "../../harness/logged.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { eventually } from "../../harness/until.ts";
import { furnish, ROOT, Visitor, WITH_USERS, withScene } from "./scene.ts";

const PATIENT = { timeout: 300_000 };

test("dead letters that two people confirm at once are sent once", PATIENT, () =>
  withScene(async (scene) => {
    const { visitor } = scene;
    await furnish(scene);
    const path = "/dead-letters/mailer/resend";
    const previews = await Promise.all([1, 2].map(() => visitor.post(path, { which: "all" })));
    const results = await Promise.all(previews.map((preview) => visitor.confirm(path, preview)));
    assert.deepEqual(results.map(({ status }) => status).sort(), [200, 400]);
    assert.match(results.find(({ status }) => status === 400)!.text, /no matching dead letters/);
  }));

test(
  "a normal user does not see what others changed",
  PATIENT,
  () =>
    withScene(
      async ({ visitor: root, url, topic }) => {
        await topic("orders");
        await eventually(async () => (await root.logIn(ROOT)).status === 303);
        const password = "what only Ann knows 42";
        await root.change("/new/user", { name: "ann", password, type: "Normal" });
        const [entry] = /\/changes\/\d+/.exec((await root.sees("/changes", /Create user/)).html)!;
        const ann = new Visitor(url);
        await ann.logIn({ accessKey: "ann", secretKey: password });
        for (const path of ["/", "/changes", entry]) {
          assert.doesNotMatch((await ann.sees(path, /Log out ann/)).html, /Create user/, path);
        }
      },
      WITH_USERS,
      ROOT,
    ),
);

test(
  "a huge field is shortened in the log and in Changes",
  PATIENT,
  () =>
    withScene(async ({ visitor, topic }) => {
      await topic("orders");
      const path = "/topics/orders/recall";
      const handle = Buffer.from(`v1 orders ${"b".repeat(200_000)} 1 id`).toString("base64url");
      const lines = await logged(async () => {
        const { text } = await visitor.confirm(path, await visitor.post(path, { handle }));
        assert.ok(text.includes("Failed") && text.length < 50_000, `${text.length} characters`);
      }, "info");
      assert.ok(lines.join().length < 50_000);
    }),
);

test("one user cannot push out the sessions and previews of others", () => {
  const [sessions, previews] = [new Sessions(new ManualClock()), new Previews()];
  const open = (user: string) => ({
    session: sessions.open({ credentials: { accessKey: user }, cluster: { close() {} } } as never),
    preview: previews.add({ user } as never, { nowMs: Date.now() } as never),
  });
  const [root, ann] = [open("root"), open("ann")];
  for (let opened = 0; opened < 1000; opened++) open("ann");
  assert.ok(sessions.peek(root.session) && previews.get({ user: "root" } as never, root.preview));
  assert.equal(sessions.peek(ann.session), undefined);
  assert.throws(() => previews.get({ user: "ann" } as never, ann.preview), /expired/);
});

test("a filter does not try every way to place its wildcards", () => {
  // A search that backtracks would not end, or give up without the match.
  assert.equal(matcher(`${"*a".repeat(60)}*b`)(`${"a".repeat(60)}${"x".repeat(60)}b`), true);
  const names = ["ab", "abab", "aXb.", "b"];
  assert.deepEqual(
    ["*ab", "a*b*b", "a?b*.", "**b", "?"].map((pattern) => names.filter(matcher(pattern)).join()),
    ["ab,abab", "abab", "aXb.", "ab,abab,b", "b"],
  );
});
