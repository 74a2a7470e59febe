// SPDX-License-Identifier: Apache-2.0
/** The decisions of access control that depend on time and on what a connection has proven. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  ALWAYS_SUPER_USER,
  ANY_TOPIC,
  type Need,
  onGroup,
  onTopic,
  OPEN_ACCESS,
  OWN_ENTRY,
  SUPER_USER,
} from "../../../src/access/access.ts";
import { Admission } from "../../../src/access/admission.ts";
import { Refusals } from "../../../src/access/audit.ts";
import { AccessControl } from "../../../src/access/control.ts";
import { GuessLimit } from "../../../src/access/guess_limit.ts";
import { AccessLease } from "../../../src/access/lease.ts";
import { passwordWeakness } from "../../../src/access/passwords.ts";
import { userScheme } from "../../../src/access/users/scheme.ts";
import { userOf } from "../../../src/access/users/user.ts";
import { NO_CHANGE, Users } from "../../../src/access/users/users.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { logged } from "../../harness/logged.ts";
import { ManualClock } from "../../harness/manual_clock.ts";

const SEND = onTopic("T", "Pub");
const connection = (host = "10.0.0.1") => ({ host, ip: Uint8Array.of(10, 0, 0, 1), port: 1 });
const userWith = (username: string, given = {}) =>
  userOf({ username, password: "right", ...given }, [{
    policyType: "Custom",
    resource: "Topic:T",
    actions: ["Pub"],
    sourceIps: [],
    decision: "Allow",
  }]);

function newControl(checks = {}) {
  const [clock, users, state] = [new ManualClock(), new Users(), { isDryRun: false, isHeld: true }];
  users.apply({
    ...NO_CHANGE,
    users: [
      userWith("team"),
      userWith("inner", { userType: "Super" }),
      userWith("off", { userStatus: "disable" }),
    ],
  });
  const scheme = userScheme(users, {
    authenticationEnabled: true,
    authorizationEnabled: true,
    authenticationWhitelist: [],
    authorizationWhitelist: [],
    ...checks,
  });
  const control = new AccessControl(
    scheme,
    clock,
    () => state.isDryRun,
    undefined,
    new Admission("inner", state),
  );
  const source = connection();
  /** "ok", or the reason under which the refusal is counted. */
  const outcomeOf = (check: () => void) => {
    const before = new Map(control.refusals.counts);
    try {
      return check() ?? "ok";
    } catch {
      return [...control.refusals.counts].find(([reason, count]) => count === before.get(reason)! + 1)?.[0] ??
        "suspended";
    }
  };
  const check = (username?: string, { password = "right", needs = [SEND] as Need[], ...given } = {}) =>
    outcomeOf(() =>
      control.check({
        username,
        source,
        request: "10",
        isSignedWith: (secret) => secret === password,
        ...given,
      }, () => needs)
    );
  const recheck = (username?: string) =>
    outcomeOf(() => control.recheck({ username, source, request: "10" }, () => [SEND]));
  return { control, clock, users, state, source, check, recheck };
}

test("a request that has waited needs the user as its connection has proven it", () => {
  const { control, users, source, check, recheck } = newControl();
  const callers = [undefined, "nobody", "off", "team"];
  assert.deepEqual(callers.map(recheck), ["unsigned", "unknown_user", "disabled_user", "wrong_signature"]);
  assert.deepEqual(callers.map((name) => check(name)), ["unsigned", "unknown_user", "disabled_user", "ok"]);
  check("inner");
  const standing =
    () => [recheck("team"), control.provenUser({ username: "team", source }), control.hasRevokedUser(source)];
  assert.deepEqual(standing(), ["ok", "team", false]);
  users.put(userWith("team", { password: "new" }));
  assert.deepEqual(standing(), ["wrong_signature", undefined, false]);
  users.put(userWith("team", { userStatus: "disable" }));
  assert.deepEqual(standing(), ["disabled_user", undefined, true]);
  users.delete("team");
  assert.deepEqual([standing(), control.hasRevokedUser(connection())], [
    ["unknown_user", undefined, true],
    false,
  ]);
});

test("a user counts as deleted only if the table is whole, and as enabled while nothing is enforced", () => {
  const { control, users, state } = newControl();
  const statuses = () => ["team", "off", "nobody"].map((name) => control.statusOf(name)).join();
  assert.equal(statuses(), "enabled,disabled,disabled");
  users.put(userWith("other"));
  assert.equal(statuses(), "enabled,disabled,deleted");
  for (const change of [{ isDryRun: true }, { isDryRun: false, isHeld: false }]) {
    Object.assign(state, change);
    assert.equal(statuses(), "enabled,enabled,enabled");
  }
  assert.deepEqual([
    ["team", "inner", "nobody"].map((name) => control.isSuper(name)),
    OPEN_ACCESS.statusOf("x"),
    OPEN_ACCESS.mayLend("any"),
  ], [[false, true, false], "enabled", false]);
});

test("without its lease a server admits only its own user, and signed requests that mend it", () => {
  const { control, state, source, check, recheck } = newControl();
  for (const name of ["team", "inner"]) check(name);
  state.isHeld = false;
  const repair = { request: String(RequestCode.GET_BROKER_EPOCH_CACHE) };
  assert.deepEqual([
    check("team"),
    check(),
    check("inner", { password: "wrong" }),
    check("team", { ...repair, password: "wrong" }),
    recheck("team"),
  ], Array(5).fill("suspended"));
  assert.deepEqual([check("inner"), check("team", repair), recheck("inner")], ["ok", "ok", "ok"]);
  assert.deepEqual(
    ["team", "inner"].map((username) => control.wouldAllow({ username, source, request: "10" }, SEND)),
    [false, true],
  );
});

test("white lists and a dry run waive all but the rights that could undo access control", () => {
  const all = [[], [OWN_ENTRY], [ANY_TOPIC], [onGroup("G", "Sub")], [SUPER_USER], [ALWAYS_SUPER_USER]];
  const passes = ({ check }: ReturnType<typeof newControl>, username?: string) =>
    all.map((needs) => Number(check(username, { needs }) === "ok")).join("");
  const both = (control: ReturnType<typeof newControl>) => [passes(control), passes(control, "team")];
  const dryRun = newControl();
  dryRun.state.isDryRun = true;
  assert.deepEqual(both(newControl()), ["000000", "111000"]);
  assert.deepEqual(both(newControl({ authenticationWhitelist: ["10"] })), ["100000", "111000"]);
  assert.deepEqual(both(newControl({ authorizationWhitelist: ["10"] })), ["000000", "111110"]);
  assert.deepEqual(both(newControl({ authenticationEnabled: false, authorizationEnabled: false })), [
    "111110",
    "111110",
  ]);
  assert.deepEqual(both(dryRun), ["111110", "111110"]);
});

test("a hundred guesses lock an address out for ten seconds, but no connection that knows the password", () => {
  const { clock, check } = newControl();
  const guess = (count: number) =>
    Array.from({ length: count }, () => check("team", { password: "wrong" })).at(-1);
  const fresh = (host?: string) => check("team", { source: connection(host) } as never);
  check("team");
  for (let round = 0; round < 2; round++) {
    guess(1);
    clock.advance(9999);
    assert.deepEqual([guess(98), fresh(), guess(1), fresh(), fresh("10.0.0.2"), check("team")], [
      "wrong_signature",
      "ok",
      "wrong_signature",
      "throttled",
      "ok",
      "ok",
    ]);
    clock.advance(1);
    assert.equal(fresh(), "ok");
  }
});

test("beyond ten thousand addresses, the guesses of new ones count together", () => {
  const limit = new GuessLimit(new ManualClock());
  assert.equal(limit.isReached("team", "new"), false);
  for (let count = 0; count < 10_099; count++) limit.add("team", `${count}`);
  assert.equal(limit.isReached("team", "new"), false);
  limit.add("team", "last");
  assert.deepEqual([
    limit.isReached("team", "new"),
    limit.isReached("team", "9999"),
    limit.isReached("other", "new"),
  ], [true, false, false]);
});

test("a lease lasts from the latest time at which the users were current, and its lapse is logged once", async () => {
  const clock = new ManualClock();
  let [asOfMs, lapseCount] = [-Infinity, 0];
  const lease = new AccessLease({ clock, durationMs: 2000, currentAsOfMs: () => asOfMs });
  const after = (ms: number) => (clock.advance(ms), [lease.isHeld, lapseCount]);
  const lines = await logged((soFar) => {
    lease.watch(() => lapseCount++);
    assert.deepEqual([after(1500), soFar()], [[false, 3], []]);
    assert.deepEqual([after(500), soFar().length, after(500)], [[false, 4], 1, [false, 5]]);
    lease.renew(clock.monotonicMs());
    lease.renew(clock.monotonicMs() - 1000);
    assert.deepEqual(after(1999), [true, 5]);
    asOfMs = clock.monotonicMs() - 999;
    assert.deepEqual([after(1), after(999), after(1)], [[true, 5], [true, 5], [false, 6]]);
  }, "info");
  assert.deepEqual(lines.map((line) => line.split(":")[0]), [
    "clients are refused",
    "clients are admitted again",
    "clients are refused",
  ]);
});

test("each refusal is counted, and logged once in ten seconds, up to a hundred lines", async () => {
  const clock = new ManualClock();
  const refusals = new Refusals(clock);
  const denied: string[] = [];
  refusals.onSendDenied = (topic) => void denied.push(topic);
  const add = (need?: Need, isDryRun = false, username = "team") =>
    refusals.add({ username, source: connection(), request: "10" }, {
      reason: "no_permission",
      remark: "r".repeat(5000),
      need,
    }, isDryRun);
  const lines = await logged(() => {
    for (
      const need of [
        SEND,
        SEND,
        SUPER_USER,
        onTopic("U", "Pub", "Sub"),
        onTopic("V", "Sub"),
        onGroup("G", "Pub"),
      ]
    ) add(need);
    add(SEND, true);
    add(undefined, false, "x".repeat(300));
    for (let count = 0; count < 200; count++) add(onTopic(`${count}`, "Get"));
    clock.advance(9999);
    add(SUPER_USER);
    clock.advance(1);
    add(SUPER_USER);
  }, "info");
  assert.deepEqual([lines.length, denied, refusals.counts.get("no_permission")], [102, ["T", "T"], 210]);
  assert.match(
    lines[1],
    /^\[AUTHORIZATION\] Subject = User:team is Deny Action = Super from sourceIp = 10\.0\.0\.1 on resource = Cluster:\*/,
  );
  assert.deepEqual([lines[5], lines[6].length, lines[101]], [`[DRY RUN] ${lines[0]}`, 4096, lines[1]]);
  assert.match(lines[6], /^\[AUTHENTICATION\] User:x{256} is/);
  assert.equal(lines[100], "Further refusals are only counted for up to 10 s.");
});

test("a weak password is named for what it is", () => {
  const passwords = ["RocketMQ", "Administrator", "x".repeat(11), "x".repeat(12), undefined];
  assert.deepEqual(passwords.map((password) => passwordWeakness("administratoR", password)), [
    "is a well-known default",
    "equals the user name",
    "is shorter than 12 characters",
    undefined,
    undefined,
  ]);
});

test("a lease that only copies renew is reported a whole duration after the watch began, and then once", async () => {
  const clock = new ManualClock();
  clock.advance(9000);
  const lease = new AccessLease({ clock, durationMs: 2000 });
  const lines = await logged((soFar) => {
    lease.watch(() => {});
    assert.deepEqual([1500, 500, 5000].map((ms) => (clock.advance(ms), soFar().length)), [0, 1, 1]);
  }, "info");
  assert.deepEqual([lines.length, lease.isHeld], [1, false]);
});

test("a right counts only for a connection that has proven its user, and one of its actions is enough", () => {
  const { control, source, check } = newControl();
  const wouldAllow = (need: Need) => control.wouldAllow({ username: "team", source, request: "10" }, need);
  assert.deepEqual([
    wouldAllow(SEND),
    check("team"),
    wouldAllow(SEND),
    wouldAllow(onTopic("T", "Sub", "Pub")),
  ], [false, "ok", true, true]);
});
