// SPDX-License-Identifier: Apache-2.0
/** The table of set-wide keys, apart from a broker. `settings_test.ts` has whole sets. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { mayOpen, valueInSet } from "../../../../../src/broker/replication/controlled/protective_keys.ts";
import { SetSettings } from "../../../../../src/broker/replication/controlled/set_settings.ts";
import { markSlaveChanges } from "../../../../../src/broker/replication/controlled/slave_changes.ts";
import { BY_SLAVE_FIELD } from "../../../../../src/protocol/headers/member.ts";
import { IS_RESET_FIELD } from "../../../../../src/protocol/headers/offset.ts";
import { encodeJson, parseJsonObject } from "../../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { Dispatch } from "../../../../../src/remoting/dispatch.ts";
import { type Handler, LATER } from "../../../../../src/remoting/request.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";

type Rows = Record<string, { value: string; changedMs: number }>;

/** All keys but `own` are set-wide, and the command line has set `pinned`. */
class Member {
  readonly clock = new ManualClock();
  readonly values = new Map([["hours", "72"], ["pinned", "1"], ["accessDryRun", "false"]]);
  /** Each update of the configuration. */
  readonly applied: string[] = [];
  readonly settings: SetSettings;
  isDiskFull = false;

  constructor(saved: Rows = {}) {
    const file = {
      load: (decode: (json: object) => unknown) => decode({ settings: saved }),
      write: () => assert.ok(!this.isDiskFull, "the disk is full"),
    };
    const config = {
      values: () => this.values,
      isSetWide: (key: string) => key !== "own",
      isOverridden: (key: string) => key === "pinned",
      update: (changes: Map<string, string>) => {
        for (const [key, value] of changes) {
          this.values.set(key, value);
          this.applied.push(`${key}=${value}`);
        }
      },
    };
    this.settings = new SetSettings(file as never, config as never, this.clock);
  }

  get rows(): Rows {
    return JSON.parse(new TextDecoder().decode(encodeJson(this.settings.toJson()))).settings;
  }

  update(role: "master" | "slave", changes: Record<string, string>): string | undefined {
    return this.settings.update(new Map(Object.entries(changes)), role === "master");
  }

  /** @returns the updates of the configuration */
  async copy(settings: Rows | undefined): Promise<string[]> {
    this.applied.length = 0;
    const master = { setWideSettings: async () => settings && parseJsonObject(encodeJson({ settings })) };
    await this.settings.copyStep.copy(master as never);
    return [...this.applied];
  }
}

const row = (value: string, changedMs = 1) => ({ value, changedMs });

test("at the start, rows replace the file's values, but not the command line's or a stricter one", async () => {
  const saved = {
    hours: row("24"),
    pinned: row("2"),
    accessDryRun: row("true"),
    own: row("x"),
    empty: row(""),
  };
  const lines = await logged(() => assert.deepEqual(new Member(saved).applied, ["hours=24"]));
  assert.deepEqual(lines.map((line) => line.split(",")[0]), [
    "hours=24 was set for the whole set",
    "the command line overrides pinned=2",
    "own=x was set for the whole set",
    "own=x was set for the whole set",
  ]);
  assert.match(lines[3], /can't be applied here: this version does not share that key/);
});

test("a master keeps a row for each set-wide key, and a repeated change is a later one", () => {
  const member = new Member();
  const { settings, clock } = member;
  assert.deepEqual([member.update("master", { own: "x" }), member.rows, settings.changeCount], [
    undefined,
    {},
    0,
  ]);
  assert.equal(member.update("master", { own: "y", hours: "24" }), undefined);
  assert.deepEqual(member.rows, { hours: row("24", clock.nowMs()) });
  member.update("master", { hours: "24" });
  assert.deepEqual([member.rows, settings.changeCount], [{ hours: row("24", clock.nowMs() + 1) }, 2]);
  assert.deepEqual(member.applied, ["own=x", "own=y", "hours=24", "hours=24"]);
  assert.match(
    member.update("master", { accessDryRun: "true" })!,
    /^accessDryRun=true applies to this member only[^.]*\.$/,
  );
  assert.deepEqual([settings.unset(["hours"]), Object.keys(member.rows)], [undefined, ["accessDryRun"]]);
});

test("a slave says what must be changed on the master, and keeps no row that opens it", () => {
  const member = new Member({ hours: row("72") });
  assert.equal(member.update("slave", { hours: "72" }), undefined);
  assert.match(member.update("slave", { hours: "24", added: "1" })!, /^Change hours, added on the master/);
  assert.match(
    member.update("slave", { accessDryRun: "true" })!,
    /^accessDryRun=true applies to this member only[^.]*\.$/,
  );
  assert.deepEqual(Object.keys(member.rows).sort(), ["added", "hours"]);
});

test("a change applies on a full disk, with a warning", () => {
  const member = new Member();
  member.isDiskFull = true;
  assert.equal(
    member.update("master", { hours: "1" }),
    "This member may forget the change at its next start: the disk is full.",
  );
  assert.deepEqual([member.values.get("hours"), member.rows.hours.value], ["1", "1"]);
});

test("a slave applies only the rows that have changed, and none that would open it", async () => {
  const member = new Member();
  assert.equal(member.settings.copyStep.isRequired, true);
  assert.deepEqual(await member.copy({ hours: row("24") }), ["hours=24"]);
  assert.deepEqual(await member.copy({ hours: row("24"), accessDryRun: row("true") }), [
    "accessDryRun=false",
  ]);
  assert.deepEqual(await member.copy({ hours: row("24", 2) }), ["hours=24"]);
  assert.deepEqual(await member.copy({ hours: row("48", 2) }), ["hours=48"]);
  assert.deepEqual([await member.copy(undefined), member.rows], [[], { hours: row("48", 2) }]);
});

test("a set's value of a protective key allows only what the member allows too", () => {
  const origins = (own: string, shared: string) => valueInSet("mqttWebSocketOrigins", own, shared);
  assert.deepEqual([
    origins("a", "*"),
    origins("*", "b"),
    origins("a;b;c", "c;d;b"),
    origins("a, b", "b;a;c"),
    origins("a", ""),
  ], ["a", "b", "b;c", "a, b", ""]);
  assert.deepEqual([" FALSE ", "true"].map((shared) => valueInSet("accessDryRun", "own", shared)), [
    " FALSE ",
    "own",
  ]);
  assert.deepEqual(
    [
      mayOpen("accessDryRun", " FALSE "),
      mayOpen("validateSystemTopicWhenUpdateTopic", "false"),
      mayOpen("mqttWebSocketOrigins", "a"),
      mayOpen("hours", "1"),
    ],
    [false, true, true, false],
  );
});

test("a slave marks its answer to a change or a reset, but not to a consumer's commit or a query", async () => {
  const answer = { code: 0, fields: { kept: "1" } };
  const handlers: [number, Handler][] = [
    [RequestCode.UPDATE_BROKER_CONFIG, () => answer],
    [RequestCode.UPDATE_AND_CREATE_TOPIC, () => Promise.resolve(answer)],
    [RequestCode.UPDATE_CONSUMER_OFFSET, () => answer],
    [RequestCode.GET_BROKER_CONFIG, () => answer],
    [RequestCode.DELETE_TOPIC_IN_BROKER, (request) => {
      queueMicrotask(() => request.respond(answer));
      return LATER;
    }],
  ];
  const dispatch = new Dispatch(new Map(handlers));
  markSlaveChanges(dispatch);
  const fieldsOf = async (code: number, fields = {}) =>
    (await new MemoryConnection().ask(dispatch, { code, fields })).fields;
  const marked = { ...answer.fields, [BY_SLAVE_FIELD]: "true" };
  assert.deepEqual(await Promise.all(handlers.slice(0, 4).map(([code]) => fieldsOf(code))), [
    marked,
    marked,
    answer.fields,
    answer.fields,
  ]);
  assert.deepEqual(await fieldsOf(RequestCode.UPDATE_CONSUMER_OFFSET, { [IS_RESET_FIELD]: "true" }), marked);
  assert.equal((await fieldsOf(RequestCode.DELETE_TOPIC_IN_BROKER))?.kept, "1");
});
