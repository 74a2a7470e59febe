// SPDX-License-Identifier: Apache-2.0
/** The gate and the checks that `openAccess` gives a server, in front of handlers that the test plays. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { onTopic } from "../../../src/access/access.ts";
import { Admission } from "../../../src/access/admission.ts";
import { needsTable } from "../../../src/access/gate/needs.ts";
import { openAccess } from "../../../src/access/open.ts";
import { userOf } from "../../../src/access/users/user.ts";
import { Users } from "../../../src/access/users/users.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import type { OutgoingRequest } from "../../../src/remoting/command.ts";
import { logged } from "../../harness/logged.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { allow, passwordOf, signed } from "./closed_broker.ts";

const PULL = { code: RequestCode.PULL_MESSAGE, fields: { topic: "T" } };
const LOOKUP = { code: RequestCode.VIEW_MESSAGE_BY_ID, fields: { topic: "T" } };

const team = (...rules: ReturnType<typeof allow>[]) =>
  userOf({ username: "team", password: passwordOf("team") }, rules);

function opened({ isOn = true, isDryRun = false, rootPassword = passwordOf("root") } = {}) {
  const [users, state] = [new Users(), { isDryRun, isHeld: true, storedTopic: "T" }];
  users.put(userOf({ username: "root", password: rootPassword, userType: "Super" }));
  users.put(team(allow("Topic:T", "Pub", "Sub")));
  const access = openAccess({
    clock: new ManualClock(),
    users,
    checks: {
      authenticationEnabled: isOn,
      authorizationEnabled: isOn,
      authenticationWhitelist: [],
      authorizationWhitelist: [],
    },
    needs: needsTable({
      PULL_MESSAGE: ({ topic }) => [onTopic(topic!, "Sub")],
      VIEW_MESSAGE_BY_ID: () => [onTopic(state.storedTopic, "Sub")],
    }),
    isDryRun: () => state.isDryRun,
    admission: new Admission("root", state),
  });
  function admitted(user: string, outgoing: OutgoingRequest, connection = new MemoryConnection()) {
    const request = connection.incoming(signed(user, outgoing));
    access.gate!.admit(request);
    return { request, connection };
  }
  return { access, gate: access.gate!, users, state, admitted };
}

test("messages are withheld if the right has gone while the read waited, except in a dry run", () => {
  const codeAfterRevocation = (isDryRun: boolean, body?: Uint8Array) => {
    const { users, admitted } = opened({ isDryRun });
    const { request, connection } = admitted("team", PULL);
    users.put(team());
    request.respond({ code: ResponseCode.SUCCESS, body });
    return connection.responses[0].response.code;
  };
  const body = Buffer.from("messages");
  assert.deepEqual([
    codeAfterRevocation(false, body),
    codeAfterRevocation(true, body),
    codeAfterRevocation(false),
  ], [
    ResponseCode.NO_PERMISSION,
    ResponseCode.SUCCESS,
    ResponseCode.SUCCESS,
  ]);
});

test("a lookup is checked again once its message has been fetched, and no other request is", () => {
  const { gate, state, users, admitted } = opened();
  const [lookup, pull] = [LOOKUP, PULL].map((one) => admitted("team", one).request);
  gate.readmit(lookup);
  state.storedTopic = "salaries";
  assert.throws(() => gate.readmit(lookup), /salaries/);
  users.put(team());
  gate.readmit(pull);
  gate.readmit(new MemoryConnection().incoming(LOOKUP));
});

test("a response shows only what needs no missing right, except in a dry run", () => {
  const { gate, state, admitted } = opened();
  const { request, connection } = admitted("team", PULL);
  const verdicts = () => [
    gate.allows(request, [onTopic("T", "Sub")]),
    gate.allows(request, [onTopic("T", "Sub"), onTopic("U", "Sub")]),
    gate.mayProduce(connection, "T"),
    gate.mayProduce(connection, "U"),
  ];
  assert.deepEqual(verdicts(), [true, false, true, false]);
  assert.ok(gate.mayProduce(new MemoryConnection(), "U"), "another protocol has checked this connection");
  state.isDryRun = true;
  assert.deepEqual(verdicts(), [true, true, true, true]);
});

test("a lapse of the lease closes the connections of clients, but not those of the servers' own user", () => {
  const { gate, state, admitted } = opened();
  const connections = ["team", "root"].map((user) => admitted(user, PULL).connection);
  state.isHeld = false;
  gate.onLapse();
  assert.deepEqual(connections.map(({ closed }) => closed), [true, false]);
});

test("a forwarded request needs its client's signature and rights, and an unknown one a super user", () => {
  const check = (outgoing: OutgoingRequest, isOn = true) => {
    const { command, connection } = new MemoryConnection().incoming(outgoing);
    opened({ isOn }).access.checkForwarded(command, connection.remote);
  };
  const unknown = { code: RequestCode.GET_BROKER_CONFIG };
  for (const request of [signed("team", PULL), signed("root", unknown)]) check(request);
  check(PULL, false);
  for (
    const request of [
      PULL,
      signed("team", PULL, "wrong"),
      signed("team", { ...PULL, fields: { topic: "U" } }),
      signed("team", unknown),
    ]
  ) {
    assert.throws(() => check(request), { code: ResponseCode.NO_PERMISSION });
  }
});

test("only the signature of a super user yields its password, also while access control is off", () => {
  const { access } = opened({ isOn: false });
  const requests = [signed("root", PULL), signed("root", PULL, "wrong"), signed("team", PULL), PULL];
  assert.deepEqual(requests.map((one) => access.secretOfSuperUser(new MemoryConnection().incoming(one))), [
    passwordOf("root"),
    undefined,
    undefined,
    undefined,
  ]);
});

test("the start warns of a super user's weak password, and of a dry run that has something to waive", async () => {
  assert.deepEqual(await logged(() => opened()), []);
  assert.deepEqual(await logged(() => opened({ isOn: false, isDryRun: true })), []);
  assert.deepEqual(await logged(() => opened({ isDryRun: true, rootPassword: "short" })), [
    "the password of the super user root is shorter than 12 characters: change it",
    "accessDryRun=true: refusals are logged but not enforced",
  ]);
});
