// SPDX-License-Identifier: Apache-2.0
/** What people do with the console, in a real browser against a real cluster. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { maxOffset } from "../../../src/requests/offsets.ts";
import { topicConfigOf } from "../../../src/requests/topics.ts";
import { createUser, putRules } from "../../../src/admin/users.ts";
import {
  furnish,
  PAGES,
  ROOT,
  type Scene,
  type startScene,
  WITH_USERS,
  withScene,
} from "../../unit/console/scene.ts";
import { notAllInterop, testUnless } from "../../harness/skips.ts";
import { until } from "../../harness/until.ts";
import { freePort } from "../../harness/processes/ports.ts";
import { chromiumPath, closeBrowser, flawsOf, withPage } from "./browser.ts";

const test = testUnless(notAllInterop, !chromiumPath && "chromium is not installed");
let remaining = 0;

function flow(
  name: string,
  use: (page: Page, scene: Scene) => Promise<void>,
  ...options: Parameters<typeof startScene>
) {
  remaining++;
  test(name, { timeout: 600_000 }, async () => {
    try {
      await withScene((scene) => withPage(scene.url, (page) => use(page, scene)), ...options);
    } finally {
      if (--remaining === 0) await closeBrowser();
    }
  });
}

const sees = (page: Page, text: string | RegExp) => page.getByText(text).first().waitFor();
const press = (page: Page, text: string) => page.getByText(text, { exact: true }).click();

flow("the overview reports a stopped consumer and a dead broker without a reload", async (page, scene) => {
  await scene.topic("orders");
  await scene.group("billing", "orders");
  await scene.set.slave.start();
  const consumer = await scene.consumer("billing", "orders");
  await scene.visitor.sees("/groups/billing", /Consumers 1/);
  await page.goto("/");
  await sees(page, "broker-a[1]");
  await consumer.stop();
  await scene.producer.send({ topic: "orders", body: "x" });
  await sees(page, /billing has 1 message waiting and no consumer.*The last one left/);
  await scene.set.master.stop();
  await sees(page, /no master is registered.*broker-a: has been gone/);
  await scene.set.master.start();
  await scene.consumer("billing", "orders");
  for (const text of ["has been gone", "no master", "and no consumer"]) {
    await page.getByText(text).waitFor({ state: "detached" });
  }

  const other = await scene.open({ port: await freePort() });
  await withPage(other.url, async (page) => {
    await page.goto("/");
    await other.stop();
    await sees(page, "These figures are old");
    await scene.open({ port: other.port });
    await page.locator(".lost").waitFor({ state: "hidden" });
  }, /net::ERR_/);
});

flow(
  "messages and topics arrive live, but nothing moves under the pointer",
  async (page, { topic, producer, visitor }) => {
    await topic("orders");
    await visitor.sees("/topics", /orders/);
    await page.goto("/topics/orders");
    await producer.send({ topic: "orders", body: '{"first":"<b>"}', properties: { region: "eu-west" } });
    const row = page.locator("summary", { hasText: "first" });
    await row.hover();
    const place = await row.boundingBox();
    await producer.send({ topic: "orders", body: "second" });
    await sees(page, "Live +1");
    assert.deepEqual(await row.boundingBox(), place);
    await row.click();
    await sees(page, "eu-west");
    assert.equal(await page.locator(".detail pre").textContent(), '{\n  "first": "<b>"\n}');
    await row.click();
    await page.mouse.move(0, 0);
    await page.locator("summary", { hasText: "second" }).waitFor();

    const names = () => page.locator("tbody th").allTextContents();
    await page.goto("/topics?sort=name");
    await page.locator("tbody th").hover();
    await topic("audit");
    await visitor.sees("/topics", /audit/);
    await producer.send({ topic: "orders", body: "third" });
    await page.locator("td:nth-child(4)", { hasText: /^3$/ }).waitFor();
    assert.deepEqual(await names(), ["orders"]);
    await page.mouse.move(0, 0);
    await sees(page, "audit");
    await page.getByLabel("Filter by name").pressSequentially("aud");
    await page.getByText("orders").waitFor({ state: "detached" });
    assert.deepEqual([await names(), new URL(page.url()).search], [["audit"], "?name=aud&sort=name"]);
  },
);

flow("a group is reset after a preview, and consumes again", async (page, scene) => {
  await scene.topic("orders");
  for (const body of ["a", "b"]) await scene.producer.send({ topic: "orders", body });
  await scene.group("billing", "orders", 2);
  const { bodies } = await scene.consumer("billing", "orders");
  await scene.visitor.sees("/groups/billing", /orders/);
  await page.goto("/groups/billing");
  await press(page, "Reset offsets");
  await page.getByLabel("Time or offset").fill("2h");
  await press(page, "Preview");
  await sees(page, "2 consumed again, 0 skipped");
  assert.equal(bodies.length, 0);
  await press(page, "Confirm");
  await sees(page, "Done");
  await until(() => bodies.join() === "a,b");
  await press(page, "Changes");
  await page.locator("tr", { hasText: /Reset the offsets of billing .*127\.0\.0\.1.*Done/ }).waitFor();
});

flow("two of three dead letters are resent", async (page, scene) => {
  await scene.topic("mails");
  for (const body of ["to-ann", "to-bob", "to-cy"]) await scene.producer.send({ topic: "mails", body });
  const broken = await scene.consumer("mailer", "mails", {
    maxReconsumeTimes: 0,
    onMessages: () => Promise.reject(new Error("down")),
  });
  await scene.visitor.sees("/dead-letters", /mailer 3/);
  await broken.stop();
  const { bodies } = await scene.consumer("mailer", "mails");
  await page.goto("/dead-letters/mailer");
  for (const hasText of ["to-ann", "to-cy"]) {
    await page.locator(".letter", { hasText }).getByRole("checkbox").check();
  }
  for (const button of ["Resend the selected", "Preview", "Confirm", "Continue"]) {
    await press(page, button);
  }
  await page.getByRole("link", { name: "Show 2 resent or dropped" }).waitFor();
  assert.match(await page.locator(".letter").innerText(), /to-bob/);
  await page.goto("/dead-letters/mailer?settled=shown");
  await page.locator(".letter .badge").nth(1).waitFor();
  assert.match(await page.locator(".letter:not(:has(.badge))").innerText(), /to-bob/);
  await until(() => bodies.toSorted().join() === "to-ann,to-cy");
  assert.equal(await maxOffset((await scene.cluster.masters())[0], "%RETRY%mailer", 0), 2);
});

flow("a message is found by key and by id with the keyboard alone", async (page, scene) => {
  await scene.topic("orders");
  const { messageId } = await scene.producer.send({ topic: "orders", keys: "k-7", body: "seven" });
  await scene.visitor.sees("/find?q=k-7", /seven/);
  await page.goto("/");
  for (const text of ["k-7", messageId]) {
    await page.keyboard.press("/");
    await page.keyboard.insertText(text);
    await page.keyboard.press("Enter");
    await page.waitForURL(`**/find?q=${text}`);
    await page.keyboard.type("j\n");
    assert.equal(await page.locator(".detail pre").textContent(), "seven");
    await page.keyboard.press("Escape");
    await page.locator(".detail").waitFor({ state: "hidden" });
  }
});

flow(
  "a normal user has no buttons, and the broker refuses the request behind one",
  async (page, scene) => {
    const [broker] = await scene.cluster.masters();
    const password = "what only Ann knows 42";
    await scene.topic("orders");
    await createUser(broker, { username: "ann", password });
    const rule = {
      policyType: "Custom",
      resource: "*",
      actions: ["Get", "Sub"],
      sourceIps: [],
      decision: "Allow",
    } as const;
    await putRules(broker, { username: "ann", rules: [rule] });
    await page.goto("/topics/orders");
    assert.deepEqual(await flawsOf(page), []);
    await page.getByLabel("User").fill("ann");
    await page.getByLabel("Password").fill(password);
    await page.keyboard.press("Enter");
    await sees(page, "No message yet");
    assert.equal(await page.locator("main a.button").count(), 0);
    await page.goto("/topics/orders/delete");
    await page.getByLabel("Type orders").fill("orders");
    await press(page, "Confirm");
    await sees(page, /broker-a.*NO_PERMISSION/);
    assert.ok(await topicConfigOf(broker, "orders"));
    await page.goto("/users/ann");
    assert.deepEqual(await flawsOf(page), []);
  },
  WITH_USERS,
  ROOT,
);

flow(
  "every page is small, fits a phone and a desktop, and has no finding of axe-core",
  async (page, scene) => {
    await furnish(scene);
    await scene.visitor.change("/new/topic", { name: "long".repeat(30) });
    const flaws = [];
    for (const path of PAGES) {
      await page.goto(path);
      const bytes = await page.evaluate<number>(
        "performance.getEntries().reduce((sum, one) => sum + (one.encodedBodySize ?? 0), 0)",
      );
      assert.ok(bytes > 0 && bytes < 150_000, `${path}: ${bytes} bytes`);
      flaws.push(...await flawsOf(page));
    }
    assert.deepEqual(flaws, []);
  },
  [],
  undefined,
  2000,
);

flow("the first page shows times in the browser's zone", async (page, scene) => {
  await furnish(scene);
  const session = await page.context().newCDPSession(page);
  await session.send("Emulation.setTimezoneOverride", { timezoneId: "Pacific/Chatham" });
  await page.goto("/messages/orders/broker-a/0/0");
  await sees(page, "Times in Pacific/Chatham");
});
