// SPDX-License-Identifier: Apache-2.0
/** Full and partial snapshots, with changes and kills between and within them, give back every session. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { appendOwn, type Broker, STATE_TOPIC } from "../../../src/mqtt/broker_view.ts";
import type { Change, SessionRow, SubscriptionRow } from "../../../src/mqtt/sessions/changes.ts";
import type { RecordSink } from "../../../src/mqtt/sessions/records.ts";
import { Replay } from "../../../src/mqtt/sessions/replay.ts";
import { Snapshots } from "../../../src/mqtt/sessions/snapshots.ts";
import { bodyOf } from "../../harness/requests.ts";
import { SeededRandom } from "../../harness/seeded_random.ts";
import { KEPT, numbered } from "./client.ts";
import { mqttTest } from "./world.ts";

test("random changes, snapshots and kills lose no session and bring none back", () => {
  const random = new SeededRandom(1);
  const ids = numbered(30);
  const rows = new Map<string, SessionRow>();
  const log: { text: string; isPack: boolean }[] = [];
  const store = { readMessage: (offset: number) => ({ body: Buffer.from(log[offset].text) }) };
  const sink: RecordSink = {
    chunkBytes: 150,
    appendChanges: (text) => log.push({ text, isPack: false }),
    appendPack: (text) => [log.push({ text, isPack: true }) - 1, 1],
  };
  function* source(clientIds: Iterable<string> = rows.keys()): Generator<Change> {
    for (const id of clientIds) yield rows.has(id) ? ["session", rows.get(id)!] : ["end", id];
  }
  function change(step: number): Change {
    const [clientId, kind] = [ids[random.between(0, ids.length - 1)], random.between(0, 3)];
    const row = rows.get(clientId);
    if (row === undefined || kind === 0) {
      const expirySeconds = random.between(0, 4);
      rows.set(clientId, { clientId, expirySeconds, keepAliveSeconds: step, subscriptions: [] });
      return ["session", rows.get(clientId)!];
    }
    if (kind === 1) return rows.delete(clientId), ["end", clientId];
    const added: SubscriptionRow = [`t/${step}`, step, 1, 0, false, false];
    rows.set(clientId, { ...row, subscriptions: [...row.subscriptions, added] });
    return ["subscribe", clientId, added];
  }
  let snapshots = new Snapshots([], []);
  let writing: { from: number; steps: Generator<void> } | undefined;
  let checkpoint = 0;
  for (let step = 0; step < 3000; step++) {
    const dice = random.between(0, 99);
    if (dice < 50) {
      const made = change(step);
      snapshots.onChange(made);
      sink.appendChanges(JSON.stringify([made]));
    } else if (dice < 96) {
      writing ??= { from: log.length, steps: snapshots.write(source, sink, dice < 55) };
      if (writing.steps.next().done) [checkpoint, writing] = [writing.from, undefined];
    } else {
      const replay = new Replay(store as unknown as Broker["store"]);
      for (let at = checkpoint; at < log.length; at++) {
        if (!log[at].isPack) replay.apply(JSON.parse(log[at].text), at + 1);
      }
      const plain = (value: unknown) => JSON.parse(JSON.stringify(value));
      assert.deepEqual(plain(ids.map((id) => replay.rowOf(id))), plain(ids.map((id) => rows.get(id))));
      [snapshots, writing] = [new Snapshots(replay.packs.changes, replay.unpacked), undefined];
    }
  }
});

mqttTest("the snapshot of a stop does not start the expiry of connected clients", [], async (world) => {
  await world.connect("first", KEPT);
  await world.pass(2000);
  const options = { ...KEPT, properties: { sessionExpiryInterval: 60 } };
  const device = await world.connect("device", options);
  await device.publish("state", "x".repeat(300_000), { retain: true });
  await world.stop();
  world.clock.advance(120_000);
  await world.start();
  assert.equal((await world.connect("device", options)).connack.sessionPresent, true);
});

mqttTest(
  "many changes are folded into a snapshot that leaves the other sessions alone",
  [],
  async (world) => {
    const leave = async (clientId: string, options = KEPT, filter = `cmd/${clientId}`) => {
      const client = await world.connect(clientId, options);
      await client.subscribe(filter);
      await client.disconnect();
    };
    for (const clientId of ["unchanged", "ends", "changes"]) await leave(clientId);
    await world.pass(2000);
    await world.restart("kill");
    await leave("ends", {});
    await leave("changes", KEPT, "more");
    const publisher = await world.connect("p");
    for (let count = 0; count < 3; count++) {
      await publisher.publish("state", "x".repeat(100_000), {
        retain: true,
      });
    }
    await world.pass(2000);
    const packs = (await world.stored(STATE_TOPIC)).filter(({ queueId }) => queueId === 2);
    assert.deepEqual(packs.map((pack) => JSON.parse(bodyOf(pack).split("\n")[0])), [
      ["unchanged", "ends", "changes"],
      ["changes"],
    ]);
    await world.restart("kill");
    const sessions = (await world.sessions()).map((one) => [one.clientId, one.subscriptions.length]);
    assert.deepEqual(Object.fromEntries(sessions), { unchanged: 1, changes: 2 });
    assert.equal(world.metric("retained_messages"), 1);
  },
);

mqttTest("a snapshot with its packs among the changes is read whole", ["mqttPort=-1"], async (world) => {
  const append = (queueId: number, text: string) =>
    appendOwn(world.operations, { topic: STATE_TOPIC, queueId, body: Buffer.from(text) });
  const row = (filter: string) => `\n[3600,0,null,[["${filter}",0,1,0,false,false]],null,null]`;
  append(
    0,
    '[["session",{"clientId":"stale","expirySeconds":3600,"keepAliveSeconds":0,"subscriptions":[]}]]',
  );
  const { queueOffset: from, physicalOffset: startOffset, endOffset } = append(0, "[]");
  append(0, `[["end","a"],["packed",["a","b"],0]]${row("cmd")}${row("other")}`);
  const snapshot = { from, startOffset, endOffset, bytes: 200, timeMs: world.clock.nowMs() };
  append(1, JSON.stringify({ snapshot, routedOffset: 0 }));
  append(0, '[["unsubscribe","b","other"]]');
  await world.send({ topic: "cmd", body: "waits" });
  world.pairs = [];
  for (const how of ["stop", "kill"] as const) {
    await world.restart(how);
    const sessions = (await world.sessions()).map((one) => [one.clientId, one.subscriptions.length]);
    assert.deepEqual(Object.fromEntries(sessions), { a: 1, b: 0 });
    await world.pass(2000);
  }
  assert.deepEqual(await (await world.connect("a", KEPT)).received(1), ["waits"]);
});
