// SPDX-License-Identifier: Apache-2.0
/** What the gate does with a request that it has admitted: whom it counts for, what it shows, and when it ends. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { onGroup, onTopic, OPEN_ACCESS } from "../../../src/access/access.ts";
import { Admission } from "../../../src/access/admission.ts";
import { AccessControl } from "../../../src/access/control.ts";
import { anyUser, needsTable, userNeeds } from "../../../src/access/gate/needs.ts";
import { listing } from "../../../src/access/gate/visibility.ts";
import { openAccess } from "../../../src/access/open.ts";
import { isSamePassword, passwordWeakness } from "../../../src/access/passwords.ts";
import { Quotas } from "../../../src/access/quotas/quotas.ts";
import type { UserChecks } from "../../../src/access/users/scheme.ts";
import { type User, userOf } from "../../../src/access/users/user.ts";
import { Users } from "../../../src/access/users/users.ts";
import { QUOTA_USER_FIELD } from "../../../src/protocol/bodies/quotas.ts";
import { HIDDEN_PASSWORD, type Rule } from "../../../src/protocol/bodies/users.ts";
import type { Fields } from "../../../src/protocol/header.ts";
import { encodeJson } from "../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { PARTIAL_FIELD } from "../../../src/protocol/visibility.ts";
import type { OutgoingRequest } from "../../../src/remoting/command.ts";
import { Dispatch } from "../../../src/remoting/dispatch.ts";
import { logged } from "../../harness/logged.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { turns } from "../../harness/until.ts";
import { fields, recordBytes } from "../store/parts.ts";
import { allow, passwordOf, signed } from "./closed_broker.ts";

const { PULL_MESSAGE, HEART_BEAT, GET_ALL_TOPIC_CONFIG, GET_BROKER_EPOCH_CACHE, SEND_MESSAGE } = RequestCode;
const PULL = { code: PULL_MESSAGE, fields: { topic: "T" } };
const LISTING = { code: GET_ALL_TOPIC_CONFIG, fields: { [PARTIAL_FIELD]: "true" } };
const RULES = [allow("Topic:T", "Sub", "Get"), allow("Group:G", "Sub", "Get")];
const userWith = (username: string, rules: Rule[], given = {}) =>
  userOf({ username, password: passwordOf(username), ...given }, rules);

function opened(checks: Partial<UserChecks> = {}) {
  const [clock, users, state] = [new ManualClock(), new Users(), { isDryRun: false, isHeld: true }];
  users.put(userWith("root", [], { userType: "Super" }));
  users.put(userWith("team", RULES));
  const [quotas, admission] = [new Quotas(clock), new Admission("root", state, [SEND_MESSAGE])];
  const access = openAccess({
    clock,
    users,
    quotas,
    admission,
    checks: {
      authenticationEnabled: true,
      authorizationEnabled: true,
      authenticationWhitelist: [],
      authorizationWhitelist: [],
      ...checks,
    },
    needs: needsTable({
      PULL_MESSAGE: ({ topic }) => [onTopic(topic!, "Sub")],
      QUERY_MESSAGE: () => [],
      HEART_BEAT: () => [onGroup("G", "Sub")],
      GET_ALL_TOPIC_CONFIG: listing("c"),
      GET_BROKER_EPOCH_CACHE: anyUser,
      SEND_MESSAGE: anyUser,
      ...userNeeds("c"),
    }),
    isDryRun: () => state.isDryRun,
  });
  function admitted(
    user: string | undefined,
    outgoing: OutgoingRequest,
    connection = new MemoryConnection(),
  ) {
    const request = connection.incoming(user === undefined ? outgoing : signed(user, outgoing));
    access.gate!.admit(request);
    return { request, connection };
  }
  return { access, control: access.control!, gate: access.gate!, users, state, quotas, admission, admitted };
}

test("a request counts for its signer, unless a super user has passed it on for another", () => {
  const userFor = (signer: string, fields: Fields = {}, checks = {}) =>
    opened(checks).admitted(signer, { code: SEND_MESSAGE, fields }).request.user;
  const forShop = { [QUOTA_USER_FIELD]: "shop" };
  assert.deepEqual([userFor("root"), userFor("root", forShop), userFor("team", forShop)], [
    "root",
    "shop",
    "team",
  ]);
  assert.equal(
    userFor("root", forShop, { authenticationWhitelist: [`${SEND_MESSAGE}`] }),
    undefined,
    "its signature was not checked",
  );
});

test("a connection beyond its user's quota gets an error and is closed", () => {
  const { quotas, admitted } = opened();
  quotas.use({ isEdited: true, quotas: [{ type: "User", name: "team", limits: { connections: 1 } }] });
  admitted("team", PULL, admitted("team", PULL).connection);
  const second = new MemoryConnection();
  assert.throws(() => admitted("team", PULL, second), /connections=1/);
  assert.deepEqual([second.responses.map(({ response }) => response.code), second.closed], [[
    ResponseCode.SYSTEM_BUSY,
  ], true]);
});

test("a listing shows a team its own names and says so, and shows the whole cluster to who may see it", () => {
  const { users, state, admitted } = opened();
  const seenBy = (user: string, listing: OutgoingRequest = LISTING) => {
    const { request, connection } = admitted(user, listing);
    request.respond({ code: 0, fields: { count: "1" } });
    const { showsTopic, showsGroup, showsUser } = request.visibility;
    const shown = [
      ...["T", "U"].filter(showsTopic),
      ...["G", "H"].filter(showsGroup),
      ...["team", "root"].filter(showsUser),
    ];
    return [shown.join(), connection.responses[0].response.fields];
  };
  const WHOLE = ["T,U,G,H,team,root", { count: "1" }];
  assert.deepEqual([seenBy("team"), seenBy("root")], [
    ["T,G,team", { count: "1", [PARTIAL_FIELD]: "true" }],
    WHOLE,
  ]);
  assert.throws(
    () => seenBy("team", { code: GET_ALL_TOPIC_CONFIG }),
    /Cluster:c/,
    "a tool that can't say that a list is partial",
  );
  users.put(userWith("monitor", [allow("Cluster:c", "Get")]));
  users.put(userWith("blind", [allow("Topic:T", "Pub")]));
  assert.deepEqual(seenBy("monitor"), WHOLE);
  assert.throws(() => seenBy("blind"), /Cluster:c/);
  state.isDryRun = true;
  assert.deepEqual(seenBy("team"), WHOLE);
});

test("a white-listed listing is whole, with or without a signature", () => {
  const list = [`${GET_ALL_TOPIC_CONFIG}`];
  for (const [user, authenticationWhitelist] of [[undefined, list], ["team", []]] as const) {
    assert.ok(
      opened({ authenticationWhitelist, authorizationWhitelist: list }).admitted(user, LISTING).request
        .visibility
        .isWhole,
    );
  }
});

test("a revoked right closes only the connections that still use it", async () => {
  const { users, admitted } = opened();
  const [waiting, answered, member] = [PULL, PULL, { code: HEART_BEAT }].map((one) => admitted("team", one));
  const idle = admitted("team", { code: SEND_MESSAGE });
  const other = admitted("root", PULL);
  answered.request.respond({ code: 0 });
  admitted("team", { code: SEND_MESSAGE }, member.connection);
  const closedAfter = async (user: User) => {
    users.put(user);
    assert.ok(!idle.connection.closed, "the request that made the change is answered first");
    await turns(2);
    return [waiting, answered, member, idle, other].map(({ connection }) => Number(connection.closed)).join(
      "",
    );
  };
  assert.deepEqual([
    await closedAfter(userWith("team", [...RULES, allow("Topic:U", "Sub")])),
    waiting.request.isAnswered,
  ], ["00000", false]);
  assert.equal(await closedAfter(userWith("team", RULES.slice(1))), "10000");
  assert.equal(waiting.connection.responses[0].response.code, ResponseCode.NO_PERMISSION);
  assert.equal(await closedAfter(userWith("team", [])), "10100");
  assert.equal(await closedAfter(userWith("team", [], { userStatus: "disable" })), "11110");
});

test("a dry run closes no connection, and counts a read that it would refuse once", async () => {
  const { users, state, control, admitted } = opened();
  state.isDryRun = true;
  const { request, connection } = admitted("team", { ...PULL, fields: { topic: "U" } });
  users.delete("team");
  await turns(2);
  request.respond({ code: 0, body: Buffer.from("messages") });
  assert.deepEqual([connection.closed, [...control.refusals.counts.values()].reduce((a, b) => a + b)], [
    false,
    1,
  ]);
});

test("every kind of read is answered only while its user exists, and no other request is checked again", () => {
  const { PEEK_MESSAGE, POP_MESSAGE, POP_LITE_MESSAGE, LITE_PULL_MESSAGE, NOTIFICATION, QUERY_MESSAGE } =
    RequestCode;
  const reads = [
    PULL_MESSAGE,
    LITE_PULL_MESSAGE,
    POP_MESSAGE,
    POP_LITE_MESSAGE,
    PEEK_MESSAGE,
    NOTIFICATION,
    QUERY_MESSAGE,
  ];
  const isWithheld = (code: number) => {
    const { users, admitted } = opened();
    const { request, connection } = admitted("root", { ...PULL, code });
    users.delete("root");
    request.respond({ code: 0, body: Buffer.from("messages") });
    return connection.responses[0].response.body === undefined;
  };
  assert.deepEqual([...reads, SEND_MESSAGE, HEART_BEAT].filter(isWithheld), reads);
});

test("the records of a retry topic are judged by their origin, which Get opens only to a query", () => {
  const { users, admitted } = opened();
  users.put(userWith("team", [...RULES, allow("Topic:Seen", "Get")]));
  const isShown = (code: number, origin: string, topic = "%RETRY%G") => {
    const { request, connection } = admitted("team", { code, fields: { topic } });
    const record = recordBytes(fields("", { topic: "%RETRY%G", properties: `RETRY_TOPIC\x01${origin}` }));
    request.respond({ code: 0, body: code === PULL_MESSAGE ? [record] : record });
    return connection.responses[0].response.code === 0;
  };
  const shownBy = (code: number) => ["T", "Seen", "Secret"].filter((origin) => isShown(code, origin));
  assert.deepEqual([shownBy(PULL_MESSAGE), shownBy(RequestCode.QUERY_MESSAGE)], [["T"], ["T", "Seen"]]);
  assert.ok(isShown(PULL_MESSAGE, "Secret", "T"), "the body of another topic's response is not parsed");
});

test("an operator who diagnoses a server that is out of touch keeps the connection", () => {
  const { gate, state, admitted } = opened();
  state.isHeld = false;
  const connections = [GET_BROKER_EPOCH_CACHE, SEND_MESSAGE].map((code) =>
    admitted("team", { code }).connection
  );
  gate.onLapse();
  assert.deepEqual(connections.map(({ closed }) => closed), [false, false]);
});

test("a catalog that is not ready refuses clients with its reason, and with a code that says to try elsewhere", () => {
  const { admission, state, admitted } = opened();
  admission.catalog = { obstacle: "no copy yet", isApart: false };
  assert.throws(() => admitted("team", PULL), {
    code: ResponseCode.SERVICE_NOT_AVAILABLE,
    message: "no copy yet",
  });
  state.isHeld = false;
  assert.throws(() => admitted("team", PULL), /out of touch/);
  assert.deepEqual([new Admission(undefined).obstacle, new Admission(undefined).spares(`${SEND_MESSAGE}`)], [
    undefined,
    false,
  ]);
});

test("a server without a user of its own spares no unsigned caller", () => {
  const control = new AccessControl(
    {} as never,
    new ManualClock(),
    () => false,
    undefined,
    new Admission(undefined, { isHeld: false }),
  );
  assert.deepEqual([control.isEnabled, OPEN_ACCESS.isEnabled, control.isSuspendedFor(undefined)], [
    true,
    false,
    true,
  ]);
});

test("a refusal says whether the password or the right was lacking", () => {
  const { admitted } = opened();
  assert.throws(() => admitted("nobody", PULL), { stage: "authentication" });
  assert.throws(() => admitted("team", { ...PULL, fields: { topic: "U" } }), {
    stage: "authorization",
    message: /no matched policies/,
  });
  assert.throws(() => admitted("team", { code: RequestCode.UPDATE_QUOTA }), /needs a super user/);
});

test("a server signs for its clients unless its dry run has lately waived a refusal", () => {
  const { control, state, admitted } = opened();
  const mayLend = () => [control.mayLend("remoting"), control.mayLend("mqtt")];
  assert.throws(() => admitted("nobody", PULL));
  state.isDryRun = true;
  assert.deepEqual(mayLend(), [true, true]);
  admitted("nobody", PULL);
  assert.deepEqual(mayLend(), [false, true]);
  state.isDryRun = false;
  assert.deepEqual(mayLend(), [true, true]);
});

test("only a change of the configuration gets an audit line from the gate", async () => {
  const { admitted } = opened();
  const { UPDATE_BROKER_CONFIG, UPDATE_NAMESRV_CONFIG, UPDATE_CONTROLLER_CONFIG } = RequestCode;
  const lines = await logged(() => {
    for (
      const code of [UPDATE_BROKER_CONFIG, UPDATE_NAMESRV_CONFIG, UPDATE_CONTROLLER_CONFIG, SEND_MESSAGE]
    ) admitted("root", { code });
  }, "info");
  assert.deepEqual(lines.map((line) => line.startsWith("[CHANGE] User:root ")), [true, true, true]);
});

test("the servers' own user is protected from changes only while they copy a catalog with it", async () => {
  const { access, admission, users } = opened();
  const dispatch = new Dispatch(new Map());
  access.protect(dispatch);
  users.put(userWith("admin", [], { userType: "Super" }));
  const ask = async (code: number, username: string, password: string) =>
    (await new MemoryConnection().ask(
      dispatch,
      signed("admin", { code, fields: { username }, body: encodeJson({ password }) }),
    )).code;
  const codes: number[] = [];
  for (const isApart of [undefined, true, false]) {
    admission.catalog = isApart === undefined ? undefined : { obstacle: undefined, isApart };
    codes.push(await ask(RequestCode.AUTH_UPDATE_USER, "root", `password ${isApart}`));
  }
  assert.deepEqual(codes, [0, 0, ResponseCode.NO_PERMISSION]);
  assert.equal(
    await ask(RequestCode.AUTH_CREATE_USER, "admin", passwordOf("admin")),
    ResponseCode.NO_PERMISSION,
  );
  assert.throws(
    () => access.requireSuperUser(new MemoryConnection().incoming(signed("team", PULL)), "quotas"),
    /Changing quotas needs/,
  );
});

test("either of the two switches turns the gate on", () => {
  for (const checks of [{ authenticationEnabled: false }, { authorizationEnabled: false }]) {
    assert.throws(() => opened(checks).admitted("nobody", PULL), /is not found/);
  }
});

test("a password that a protocol sends as it is must be the very same", () => {
  assert.deepEqual(
    ["secret", Buffer.from("secret"), "Secret", "secret ", ""].map((one) => isSamePassword(one, "secret")),
    [true, true, false, false, false],
  );
  assert.equal(passwordWeakness("root", HIDDEN_PASSWORD), undefined);
});
