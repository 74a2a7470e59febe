// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { type AddressInfo, createServer } from "node:net";
import { after, before, describe, test } from "node:test";
import { TopScreen } from "../../../../../src/cli/admin/top/screen.ts";
import { type Snapshot, topRates } from "../../../../../src/admin/checks/snapshot.ts";
import { startTestCluster, type TestCluster } from "../../../../harness/cluster.ts";
import { until } from "../../../../harness/until.ts";
import { register, Rmq, terminal } from "../rmq.ts";
import { DEAD_ADDRESS } from "../../../../harness/dead_address.ts";

const plain = { colour: (text: string) => text };

function snapshot(takenMs: number, written: number, consumed: number): Snapshot {
  const topic = { written, messages: written, lastMessageMs: 1000 };
  const group = {
    members: 1,
    consumed,
    deliveredPerSecond: 77,
    lag: written - consumed,
    inFlight: 0,
    lastConsumedMs: 500,
  };
  return {
    takenMs,
    wallMs: 10_000,
    topics: new Map([["orders", topic], ["quiet", { ...topic, written: 7 }]]),
    groups: new Map([["billing", group]]),
  };
}

test("rates are the change between two snapshots", () => {
  const rates = topRates(snapshot(8000, 100, 40), snapshot(10_000, 300, 140), snapshot(0, 60, 40));
  assert.deepEqual(
    [rates.inPerSecond, rates.outPerSecond, rates.lag, rates.measuredMs],
    [100, 10, 160, 2000],
  );
  assert.deepEqual(
    rates.topics.map(({ topic, inPerSecond }) => [topic, inPerSecond]),
    [["orders", 100], ["quiet", 0]],
  );
  const [billing] = rates.groups;
  assert.deepEqual([billing.outPerSecond, billing.lagPerSecond, billing.behindMs], [10, 14, 9500]);
});

test("below the commit interval, a group's rate comes from the broker", () => {
  const rates = topRates(snapshot(0, 100, 40), snapshot(2000, 300, 40));
  assert.equal(rates.groups[0].outPerSecond, 77);
});

test("a topic that was deleted or a group that was reset has no negative rate", () => {
  const rates = topRates(snapshot(0, 100, 40), snapshot(6000, 10, 0));
  assert.deepEqual([rates.inPerSecond, rates.outPerSecond], [0, 0]);
});

test("the screen never has more lines or columns than the terminal", () => {
  const many = (prefix: string) => Array.from({ length: 100 }, (_, i) => `${prefix}-${"x".repeat(i)}`);
  const now = snapshot(0, 1, 0);
  const rates = topRates(now, {
    ...now,
    topics: new Map(many("topic").map((name) => [name, now.topics.get("orders")!])),
    groups: new Map(many("group").map((name) => [name, now.groups.get("billing")!])),
  });
  for (const view of ["both", "topics", "groups"] as const) {
    for (const [columns, rows] of [[80, 24], [200, 50], [40, 10]]) {
      const notes = ["broker-b: can't connect to somewhere that has a very long address: connection refused"];
      const lines = new TopScreen(plain).lines(rates, { view, columns, rows, notes, intervalMs: 2000 });
      assert.ok(lines.length <= rows, `${view} ${rows}: ${lines.length}`);
      if (columns >= 80) assert.ok(lines.every((line) => line.length <= columns), lines.join("\n"));
    }
  }
});

test("topics use the rows that groups do not need", () => {
  const now = snapshot(0, 1, 0);
  const topics = new Map(Array.from({ length: 50 }, (_, i) => [`topic-${i}`, now.topics.get("orders")!]));
  const lines = new TopScreen(plain).lines(topRates(now, { ...now, topics }), {
    view: "both",
    columns: 80,
    rows: 24,
    notes: [],
    intervalMs: 2000,
  });
  assert.equal(lines.filter((line) => line.startsWith("topic-")).length, 17);
  assert.ok(lines.some((line) => line.startsWith("billing")));
});

/** Starts `rmq top` on a fake terminal and waits for the first screen. */
async function startTop(address: string) {
  const top = { out: "", press: (_key: string) => {} };
  const running = new Rmq(address).run(["top", "--interval", "20ms"], {
    ...terminal(100),
    print: (text) => void (top.out += text),
    readKeys: (onKey) => (top.press = onKey, () => {}),
  });
  await until(() => top.out.includes("rmq top"));
  return Object.assign(top, { running });
}

describe("rmq top against a cluster", () => {
  let cluster: TestCluster;
  let rmq: Rmq;

  before(async () => {
    cluster = await startTestCluster();
    rmq = new Rmq(cluster.nameServer.address);
    await rmq.ok("topic", "create", "busy");
    await rmq.ok("message", "send", "busy", "x", "--repeat", "3");
  });

  after(() => cluster.stop());

  test("measures once without a terminal", async () => {
    const { topics, measuredMs } = await rmq.json("top", "--interval", "20ms");
    assert.deepEqual(topics.map((one: { topic: string; messages: number }) => [one.topic, one.messages]), [[
      "busy",
      3,
    ]]);
    assert.ok(measuredMs >= 20);
    const out = await rmq.ok("top", "--interval", "20ms", "no-such*");
    assert.match(
      out,
      /^rmq top .* in 0\/s {2}out 0\/s {2}lag 0 {2}0 topics {2}0 groups\n\nno topics\n\nno groups\n$/,
    );
    assert.match(
      await rmq.fails("top", "--interval", "soon"),
      /--interval takes a time such as 5s, not soon/,
    );
  });

  test("on a terminal it refreshes in place until q, and restores the terminal", async () => {
    let out = "";
    let press = (_key: string) => {};
    let areKeysRead = false;
    const running = rmq.run(["top", "--interval", "20ms"], {
      ...terminal(80),
      print: (text) => void (out += text),
      readKeys(onKey) {
        press = onKey;
        areKeysRead = true;
        return () => areKeysRead = false;
      },
    });
    await until(() => out.split("\x1b[H").length > 3);
    assert.ok(out.startsWith("\x1b[?1049h\x1b[?25l"));
    assert.match(out, /busy +0 +3 +\d+s/);
    press("g");
    await until(() => out.split("\x1b[H").at(-1)!.includes("no groups"));
    press("q");
    assert.equal((await running).status, 0);
    assert.ok(out.endsWith("\x1b[?25h\x1b[?1049l"));
    assert.equal(areKeysRead, false);
  });

  test("shows progress while loading and can be interrupted", async () => {
    const shown: string[] = [];
    const silent = createServer();
    await new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", resolve));
    const { promise: stopRequested, resolve: stop } = Promise.withResolvers<void>();
    try {
      const { port } = silent.address() as AddressInfo;
      const running = rmq.run(["top", "--timeout", "10m", "-n", `127.0.0.1:${port}`], {
        ...terminal(80),
        readKeys: () => () => {},
        showProgress: (text) => void shown.push(text),
        stopRequested,
      });
      await until(() => shown.length > 0);
      stop();
      assert.deepEqual(await running, { status: 0, out: "", err: "" });
      assert.deepEqual(shown, ["loading topics and groups", ""]);
    } finally {
      silent.close();
    }
  });

  test("reports a lost cluster on screen and keeps running", async () => {
    const other = await startTestCluster();
    const top = await startTop(other.nameServer.address);
    await other.stop();
    await until(() => top.out.includes("cannot reach a name server at"));
    top.press("\x03");
    assert.equal((await top.running).status, 0);
  });

  test("if all brokers fail, shows exactly one error line for each", async () => {
    const other = await startTestCluster();
    const top = await startTop(other.nameServer.address);
    const unregister = await register(other.nameServer.address, "ghost", 0, DEAD_ADDRESS);
    await other.broker.stop();
    const lines = () => top.out.split("\x1b[H").at(-1)!.replaceAll("\x1b[K", "").split("\r\n");
    const screenCount = () => top.out.split("\x1b[H").length;
    const drawn = screenCount();
    await until(() => screenCount() > drawn + 2);
    const failureAt = lines().findIndex((line) => line.startsWith("ghost: "));
    assert.notEqual(lines()[failureAt - 1] ?? "", "");
    top.press("q");
    await top.running;
    unregister();
    await other.stop();
  });
});
