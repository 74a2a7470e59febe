// SPDX-License-Identifier: Apache-2.0
/**
 * POP consumption: stock push consumers that the broker lets pop, what this broker and Apache's answer to the same
 * requests, and directories that go from one to the other while messages are popped and not acknowledged.
 */
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { Perm } from "../../src/protocol/bodies/topic_config.ts";
import { ResponseCode } from "../../src/protocol/response_code.ts";
import { RequestCode } from "../../src/protocol/request_code.ts";
import { eventually } from "../harness/until.ts";
import type { Child } from "../harness/processes/child.ts";
import { Driver, type Result } from "./driver.ts";
import { type PopAnswer, type PoppedMessage, PopRequests } from "../harness/pop_requests.ts";
import {
  type BrokerSite,
  type Make,
  type NameServer,
  newBrokerSite,
  startBroker,
  startNameServer,
  underTest,
  Workspace,
} from "../harness/processes/servers.ts";
import { interopTest, lazily } from "./suite.ts";

const CLUSTER = "ClusterP";
const APACHE: Make = "apache-5.5.0";

interface World {
  readonly workspace: Workspace;
  readonly nameServer: NameServer;
}

const world = lazily(async (): Promise<World> => {
  const workspace = await Workspace.create();
  return { workspace, nameServer: await startNameServer(underTest, workspace) };
});

/** An Apache or rmq broker at a site, with a topic of one queue. */
class Place {
  readonly site: BrokerSite;
  readonly workspace: Workspace;
  #broker: Child | undefined;

  static async open(name: string): Promise<Place> {
    const { workspace, nameServer } = await world.get();
    // A read stops at the end of a queue's written part, so responses would depend on flush timing.
    const properties = { flushIntervalConsumeQueue: 60_000 };
    const options = { name, cluster: CLUSTER, namesrv: nameServer.address, properties };
    return new Place(await newBrokerSite(workspace, options), workspace);
  }

  constructor(site: BrokerSite, workspace: Workspace) {
    this.site = site;
    this.workspace = workspace;
  }

  async start(make: Make): Promise<PopRequests> {
    this.#broker = await startBroker(make, this.site, this.workspace);
    return new PopRequests(this.site.address, this.site.name);
  }

  async stop(): Promise<void> {
    await this.#broker?.stop();
  }

  async kill(): Promise<void> {
    await this.#broker?.kill();
  }
}

async function createTopic(requests: PopRequests, topic: string, queueCount = 1): Promise<void> {
  const { code, remark } = await requests.ask(RequestCode.UPDATE_AND_CREATE_TOPIC, {
    topic,
    defaultTopic: "TBW102",
    readQueueNums: String(queueCount),
    writeQueueNums: String(queueCount),
    perm: String(Perm.READ | Perm.WRITE),
    topicFilterType: "SINGLE_TAG",
    topicSysFlag: "0",
    order: "false",
  });
  assert.equal(code, ResponseCode.SUCCESS, remark ?? "");
}

const bodies = (messages: readonly { body: string }[]) => messages.map(({ body }) => body);
const sorted = (texts: readonly string[]) => [...texts].sort();

// ---- stock push consumers

interface PushRun {
  readonly result: Result;
  readonly modes: string;
  readonly left: readonly PoppedMessage[];
}

/**
 * Twelve messages, two of which are refused at first; other tags; and two that a client pops and never acknowledges.
 */
const pushRun = lazily(async (): Promise<PushRun> => {
  const { workspace, nameServer } = await world.get();
  const [driver, place] = await Promise.all([
    Driver.start("5.5.0", workspace),
    Place.open("push-a"),
  ]);
  const requests = await place.start(underTest);
  try {
    await createTopic(requests, "Shared");
    const namesrv = ["-n", nameServer.address];
    await driver.admin("updateSubGroup", ...namesrv, "-b", place.site.address, "-g", "Sharers");
    const set = ["-t", "Shared", "-g", "Sharers", "-m", "POP", "-q", "0"];
    const said = await driver.admin("setConsumeMode", ...namesrv, "-b", place.site.address, ...set);
    assert.match(said, /set consume mode .* success/);
    await requests.send("Shared", ["lost 0", "lost 1"], { TAGS: "TagA" });
    const lost = await requests.pop("Shared", "Sharers", { invisibleTime: "5000" });
    assert.deepEqual(bodies(lost.messages), ["lost 0", "lost 1"]);
    const args = {
      namesrv: nameServer.address,
      topic: "Shared",
      group: "Sharers",
      expression: "TagA",
      expect: 14,
    };
    const running = driver.hold("PopPush", args);
    await running.printed("POPPING");
    await requests.send("Shared", Array.from({ length: 10 }, (_, i) => `plain ${i}`), { TAGS: "TagA" });
    await requests.send("Shared", ["other 0", "other 1"], { TAGS: "TagB" });
    await requests.send("Shared", ["refused 0", "refused 1"], { TAGS: "TagA", refuse: "1" });
    const result = await running.result;
    const left = await requests.popAll("Shared", "Sharers", 1, { exp: "TagA" }, 1500);
    const modes = await readFile(join(place.site.storePath, "config", "messageRequestMode.json"), "utf8");
    return { result, modes, left };
  } finally {
    requests.close();
    await driver.stop();
    await place.stop();
  }
});

const pushTest = (name: string, check: (run: PushRun) => void) =>
  interopTest(`POP push consumers of 5.5.0: ${name}`, { needs: ["5.5.0"] }, async () => {
    startAll();
    const run = await pushRun.get();
    assert.equal(run.result.failure, undefined);
    check(run);
  });

pushTest("two consumers share the one queue of a topic, and each message is one's", ({ result }) => {
  const plain = result.all("RECV").filter(({ body }) => body.startsWith("plain"));
  assert.deepEqual(sorted(bodies(plain as never)), Array.from({ length: 10 }, (_, i) => `plain ${i}`));
  assert.deepEqual(sorted([...new Set(result.column("RECV", "by"))]), ["first", "second"]);
});

pushTest("a message that a consumer wants later comes again and says so", ({ result }) => {
  for (const body of ["refused 0", "refused 1"]) {
    assert.deepEqual(result.column("RECV", "reconsumeTimes", { body }), ["0", "1"], body);
  }
});

pushTest("what a member popped before it died is given to the others", ({ result }) => {
  for (const body of ["lost 0", "lost 1"]) {
    const [received, ...more] = result.all("RECV", { body });
    assert.equal(received.reconsumeTimes, "1");
    assert.equal(received.topic, "Shared");
    assert.deepEqual(more, []);
  }
});

pushTest("messages with other tags are not given, and acknowledged ones not again", ({ result, left }) => {
  assert.deepEqual(result.all("RECV").filter(({ body }) => body.startsWith("other")), []);
  assert.deepEqual(bodies(left), []);
});

pushTest("the mode that mqadmin sets is kept as Apache keeps it", ({ modes }) => {
  assert.deepEqual(JSON.parse(modes).messageRequestModeMap, {
    Shared: { Sharers: { consumerGroup: "Sharers", mode: "POP", popShareQueueNum: 0, topic: "Shared" } },
  });
});

// ---- the same requests to Apache and rmq

/** What a broker answered, without what differs from run to run. */
type Script = Record<string, unknown>;

function shown({ code, remark, fields, messages }: PopAnswer): unknown {
  // Apache names a revive queue, or 999 for an ordered pop. We always name 998.
  const { popTime, reviveQid, ...rest } = fields;
  const known = {
    ...(popTime === undefined ? {} : { popTime: Number(popTime) > 0 ? "a time" : popTime }),
    ...(reviveQid === undefined ? {} : { reviveQid: "a queue" }),
  };
  return {
    code,
    remark,
    fields: { ...rest, ...known },
    messages: messages.map(({ body, topic, queueId, queueOffset, reconsumeTimes, properties, receipt }) => ({
      body,
      topic,
      queueId,
      queueOffset,
      reconsumeTimes,
      receipt: receipt.split(" ").filter((_, index) => index !== 1 && index !== 3).join(" "),
      properties: sorted([...properties.keys()]),
    })),
  };
}

function brief({ code, fields }: { code: number; fields: Record<string, string> | null }): unknown {
  return { code, fields: code === ResponseCode.SUCCESS ? sorted(Object.keys(fields ?? {})) : [] };
}

/** One request after the other; each answer under the name of what was asked. */
async function script(make: Make): Promise<Script> {
  const place = await Place.open("answers-a");
  const requests = await place.start(make);
  try {
    const answers: Script = {};
    await createTopic(requests, "T");
    await createTopic(requests, "Wide", 3);
    const note = async (name: string, answer: Promise<PopAnswer>) => {
      const found = await answer;
      answers[name] = shown(found);
      return found.messages;
    };
    const noteBrief = async (
      name: string,
      answer: Promise<{ code: number; fields: Record<string, string> | null }>,
    ) => {
      answers[name] = brief(await answer);
    };
    await note("an empty topic", requests.pop("T", "G"));
    await requests.send("T", ["a", "b", "c"], { TAGS: "x" });
    await requests.send("T", ["d"], { TAGS: "y" });
    const popped = await note("two of four", requests.pop("T", "G", { maxMsgNums: "2" }));
    const more = await note("the others, by tag", requests.pop("T", "G", { exp: "x" }));
    await note("nothing left", requests.pop("T", "G"));
    await noteBrief("an acknowledgement", requests.ack(popped[0], "G"));
    await noteBrief("the same again", requests.ack(popped[0], "G"));
    await noteBrief("a batch", requests.batchAck(more, "G"));
    await noteBrief("a batch of nothing", requests.ask(RequestCode.BATCH_ACK_MESSAGE, {}));
    await noteBrief("an offset that is not there", requests.ack({ ...popped[0], queueOffset: 99 }, "G"));
    await noteBrief("a queue that is not there", requests.ack({ ...popped[0], queueId: 9 }, "G"));
    await noteBrief("a topic that is not there", requests.ack({ ...popped[0], topic: "None" }, "G"));
    await noteBrief(
      "an invisible time where nothing is",
      requests.changeInvisibleTime({ ...popped[0], queueOffset: 4 }, "G", 6000),
    );
    await note("too many at once", requests.pop("T", "G", { maxMsgNums: "33" }));
    await note("too late", requests.pop("T", "G", { bornTime: String(Date.now() - 9000), pollTime: "1000" }));
    for (const [name, topic, given] of REFUSED) {
      answers[name] = (await requests.pop(topic, "G", given)).code;
    }
    await note("a group that wants the newest", requests.pop("T", "New", { initMode: "1" }));
    await note("no subscription", requests.pop("T", "NoExp", { exp: "", expType: "" }));
    await scriptInOrder(requests, note, noteBrief);
    const place_ = { consumerGroup: "G", topic: "T", queueId: "-1" };
    const asked = { ...place_, pollTime: "0", bornTime: "0" };
    const notified = await requests.ask(RequestCode.NOTIFICATION, asked);
    answers["a notification"] = [notified.code, notified.fields];
    const newcomer = await requests.ask(RequestCode.NOTIFICATION, { ...asked, consumerGroup: "Newcomer" });
    answers["a notification of messages"] = [newcomer.code, newcomer.fields];
    const polling = await requests.ask(RequestCode.POLLING_INFO, place_);
    answers["how many wait"] = [polling.code, polling.fields];
    const peek = await requests.ask(RequestCode.PEEK_MESSAGE, {
      ...place_,
      consumerGroup: "Peeker",
      maxMsgNums: "1",
    });
    answers["a peek"] = [peek.code, peek.fields?.restNum, peek.body!.length > 0];
    await noteBrief("another invisible time", requests.changeInvisibleTime(popped[1], "G", 1000));
    const again = await requests.popAll("T", "G", 1);
    answers["what comes again"] = again.map((message) => [
      ...[message.body, message.topic, message.queueId, message.queueOffset, message.reconsumeTimes],
      message.receipt.split(" ").filter((_, index) => index !== 1 && index !== 3).join(" "),
      sorted([...message.properties.keys()]),
      message.properties.get("1ST_POP_TIME")!.length,
    ]);
    return answers;
  } finally {
    requests.close();
    await place.stop();
  }
}

const REFUSED: [name: string, topic: string, given: Record<string, string>][] = [
  ["no such topic", "None", {}],
  ["no such queue", "T", { queueId: "7" }],
  ["no such group", "T", { consumerGroup: "not legal" }],
  ["an expression that can't be", "T", { expType: "SQL92", exp: "a >" }],
];

async function scriptInOrder(
  requests: PopRequests,
  note: (name: string, answer: Promise<PopAnswer>) => Promise<readonly PoppedMessage[]>,
  noteBrief: (
    name: string,
    answer: Promise<{ code: number; fields: Record<string, string> | null }>,
  ) => Promise<void>,
): Promise<void> {
  await createTopic(requests, "Ordered");
  await requests.send("Ordered", ["o0", "o1", "o2", "o3"]);
  const inOrder = { order: "true", maxMsgNums: "2" };
  /** Blocked messages are delivered as soon as the invisible time ends. */
  const popWhenGiven = async (given: Record<string, string>) => {
    for (;;) {
      const answer = await requests.pop("Ordered", "O", given);
      if (answer.messages.length > 0) return answer;
    }
  };
  const popped = await note("in order", requests.pop("Ordered", "O", { ...inOrder, attemptId: "one" }));
  await note("in order, blocked", requests.pop("Ordered", "O", { ...inOrder, attemptId: "two" }));
  const soon = { ...inOrder, attemptId: "one", invisibleTime: "1000" };
  await note("in order, the same attempt", requests.pop("Ordered", "O", soon));
  await noteBrief("in order, an acknowledgement that is too late", requests.ack(popped[0], "O"));
  const again = await note("in order, after the invisible time", popWhenGiven(inOrder));
  await noteBrief("in order, an acknowledgement", requests.ack(again[0], "O"));
  await noteBrief("in order, one of another message", requests.ack({ ...again[0], queueOffset: 3 }, "O"));
  await noteBrief("in order, another invisible time", requests.changeInvisibleTime(again[1], "O", 100));
  const rest = await note("in order, the rest", popWhenGiven({ ...inOrder, maxMsgNums: "8" }));
  for (const message of rest) {
    await noteBrief(`in order, the end ${message.body}`, requests.ack(message, "O"));
  }
  await note("in order, nothing left", requests.pop("Ordered", "O", inOrder));
}

const scripts = lazily(() => Promise.all([script(underTest), script(APACHE)]));

interopTest("POP requests are answered as Apache 5.5.0 answers them", { needs: ["5.5.0"] }, async () => {
  startAll();
  const [ours, theirs] = await scripts.get();
  assert.deepEqual(Object.keys(ours), Object.keys(theirs));
  for (const name of Object.keys(theirs)) assert.deepEqual(ours[name], theirs[name], name);
});

// ---- directories with messages in flight

/** Pops from one broker, acknowledges some messages, and continues with the other broker. */
interface Exchange {
  readonly came: readonly PoppedMessage[];
  readonly ordered: readonly string[];
}

/** The unacknowledged messages, and the last two, which were never popped. */
const LEFT = ["m1", "m3", "m5", "m6", "m7"];

const exchanges = [
  { name: "from Apache to us", from: APACHE, to: underTest, end: "stop" },
  { name: "from us to Apache", from: underTest, to: APACHE, end: "stop" },
  { name: "from us to us, killed", from: underTest, to: underTest, end: "kill" },
] as const;

const exchanged = new Map(exchanges.map((exchange) => [exchange.name, lazily(() => runExchange(exchange))]));

/** The topic is not that of `script`, whose new group would wait for the brokers that are killed here. */
async function runExchange({ from, to, end }: typeof exchanges[number]): Promise<Exchange> {
  const place = await Place.open(`exchange-${from === to ? "own" : from === underTest ? "ours" : "theirs"}`);
  const before = await place.start(from);
  let late: PoppedMessage;
  try {
    await createTopic(before, "Exchanged");
    await createTopic(before, "Ordered");
    await before.send("Exchanged", Array.from({ length: 8 }, (_, i) => `m${i}`));
    await before.send("Ordered", ["o0", "o1", "o2"]);
    const popped = await before.pop("Exchanged", "G", { maxMsgNums: "6", invisibleTime: "12000" });
    assert.equal(popped.messages.length, 6);
    for (const index of [0, 2]) {
      assert.equal((await before.ack(popped.messages[index], "G")).code, ResponseCode.SUCCESS);
    }
    assert.equal((await before.batchAck([popped.messages[4]], "G")).code, ResponseCode.SUCCESS);
    assert.equal(
      (await before.changeInvisibleTime(popped.messages[5], "G", 14_000)).code,
      ResponseCode.SUCCESS,
    );
    const ordered = await before.pop("Ordered", "O", {
      order: "true",
      maxMsgNums: "3",
      invisibleTime: "8000",
    });
    assert.equal((await before.ack(ordered.messages[0], "O")).code, ResponseCode.SUCCESS);
    late = ordered.messages[2];
    if (end === "kill") await place.kill();
    else await place.stop();
  } finally {
    before.close();
    await place.kill();
  }
  const after = await place.start(to);
  try {
    // Whatever the new broker makes of this receipt, it must not skip o1.
    await after.ack(late, "O");
    const came: PoppedMessage[] = [];
    await eventually(async () => {
      for (const message of (await after.pop("Exchanged", "G", { pollTime: "1000" })).messages) {
        came.push(message);
        await after.ack(message, "G");
      }
      return LEFT.every((body) => bodies(came).includes(body));
    });
    const ordered = await after.popAll("Ordered", "O", 1, { order: "true" });
    return { came, ordered: bodies(ordered) };
  } finally {
    after.close();
    await place.stop();
  }
}

for (const { name, from, to } of exchanges) {
  const isWithApache = from === APACHE || to === APACHE;
  interopTest(
    `POP: a directory ${name}: unacknowledged messages are redelivered`,
    { needs: isWithApache ? ["5.5.0"] : [] },
    async () => {
      if (isWithApache) startAll();
      const { came, ordered } = await exchanged.get(name)!.get();
      const times = came.map(({ body, reconsumeTimes }) => `${body} ${reconsumeTimes}`);
      // Apache resumes at the first unacknowledged message, and counts attempts anew.
      const expected = to === APACHE
        ? ["m1 0", "m2 0", "m3 0", "m4 0", "m5 0", "m6 0", "m7 0"]
        : ["m1 1", "m3 1", "m5 1", "m6 0", "m7 0"];
      assert.deepEqual(sorted(times), expected);
      // A message that was acknowledged behind an unacknowledged one comes again after it.
      assert.deepEqual(ordered, ["o1", "o2"]);
    },
  );
}

/** Everything at the same time: most of it is waiting. */
function startAll(): void {
  for (const run of [pushRun, scripts, ...exchanged.values()] as { get(): Promise<unknown> }[]) {
    run.get().catch(() => {});
  }
}

world.teardown(async (started) => {
  await Promise.allSettled([pushRun, scripts, ...exchanged.values()].map((run) => run.started()));
  await started.nameServer.child.stop();
  await started.workspace.remove();
});
