// SPDX-License-Identifier: Apache-2.0
/** What the requests about users and rules change, and what they show. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { COPY_FIELD } from "../../../src/access/users/copy_parts.ts";
import { userHandlers } from "../../../src/access/users/requests.ts";
import { userOf } from "../../../src/access/users/user.ts";
import { Users } from "../../../src/access/users/users.ts";
import { leafOf } from "../../../src/base/collections/sum_tree.ts";
import { aclToJson, PAGE_COUNT_FIELD, PAGE_FIELD } from "../../../src/protocol/bodies/users.ts";
import type { Fields } from "../../../src/protocol/header.ts";
import { encodeJson, parseJson } from "../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { logged } from "../../harness/logged.ts";
import { bodyBytes, MemoryConnection } from "../../harness/memory_connection.ts";
import { allow } from "./closed_broker.ts";

const RULES = [allow("Group:g", "Sub"), allow("Topic:t", "Pub"), {
  ...allow("Topic:t", "Sub"),
  policyType: "Default" as const,
}];

/** Has the super user `root`, who signs the requests, and the user `team`. */
class Server {
  readonly users = new Users();
  takesRepeats = false;
  isSignedByRoot = true;
  catalogUser: string | undefined;

  constructor() {
    this.users.put(userOf({ username: "team", password: "of team" }, RULES));
    this.users.put(userOf({ username: "root", password: "of root", userType: "Super" }));
  }

  /** @returns the remark of a refusal, or the JSON of the answer, or "ok" */
  async ask(name: keyof typeof RequestCode, fields: Fields, json?: object) {
    const handlers = userHandlers({
      users: this.users,
      takesRepeats: () => this.takesRepeats,
      catalogUser: () => this.catalogUser,
      superUserOf: () => this.isSignedByRoot ? this.users.get("root") : undefined,
    });
    const request = { code: RequestCode[name], fields, body: json && encodeJson(json) };
    const answer = await new MemoryConnection().ask(new Map(handlers), request);
    return answer.remark ?? (answer.body ? JSON.parse(new TextDecoder().decode(bodyBytes(answer))) : "ok");
  }

  update(username: string, json: object) {
    return this.ask("AUTH_UPDATE_USER", { username }, json);
  }

  get team() {
    const { secret, isSuper, isDisabled, rules } = this.users.get("team")!;
    return [secret, isSuper, isDisabled, rules.list.length];
  }
}

test("an update keeps all that it does not state, and its audit line shows no password", async () => {
  const server = new Server();
  const lines = await logged(async () => {
    await server.update("team", { password: " ", userStatus: "disable" });
    assert.deepEqual(server.team, ["of team", false, true, 3]);
    await server.update("team", { password: "******", userType: "Super" });
    assert.deepEqual(server.team, ["of team", true, true, 3]);
    await server.update("team", { password: "hush" });
    assert.deepEqual(server.team, ["hush", true, true, 3]);
  }, "info");
  assert.deepEqual(lines.map((line) => [line.includes("and its password"), line.includes("hush")]), [
    [false, false],
    [false, false],
    [true, false],
  ]);
});

test("the last super user stays one, and stays enabled", async () => {
  const server = new Server();
  for (const change of [{ userType: "Normal" }, { userStatus: "disable" }]) {
    assert.match(await server.update("root", change), /is the last super user/);
  }
  assert.equal(await server.update("root", { password: "new" }), "ok");
  await server.update("team", { userType: "Super" });
  assert.equal(await server.update("root", { userType: "Normal" }), "ok");
});

test("the user with which servers copy the catalog can't be changed or deleted", async () => {
  const server = Object.assign(new Server(), { catalogUser: "team" });
  assert.match(
    await server.update("team", { password: "new" }),
    /^The servers copy the catalog as User:team/,
  );
  assert.match(await server.ask("AUTH_DELETE_USER", { username: "team" }), /^The servers copy the catalog/);
  assert.deepEqual([
    await server.update("team", { password: "of team" }),
    await server.update("root", { password: "new" }),
  ], ["ok", "ok"]);
  assert.equal(server.team[0], "of team");
});

test("a repeated change passes only where repeats are taken, and only if it is the same", async () => {
  const server = new Server();
  const repeats = async () => [
    await server.ask("AUTH_CREATE_USER", { username: "team" }, { password: "of team" }),
    await server.ask("AUTH_CREATE_USER", { username: "team" }, { password: "other" }),
    await server.ask("AUTH_DELETE_ACL", { subject: "User:root" }),
    await server.ask("AUTH_DELETE_USER", { username: "nobody" }),
  ];
  assert.deepEqual(await repeats(), [
    "The user is existed",
    "The user is existed",
    "The acl is not exist.",
    "ok",
  ]);
  server.takesRepeats = true;
  assert.deepEqual(await repeats(), ["ok", "The user is existed", "ok", "ok"]);
  assert.deepEqual([server.team, server.users.deletions.list], [["of team", false, false, 3], []]);
});

test("rules are added to a user's, and deleted by policy type and resource, or all at once", async () => {
  const server = new Server();
  const subject = "User:team";
  const leftAfter = async (fields: Fields) => {
    assert.equal(await server.ask("AUTH_DELETE_ACL", { subject, ...fields }), "ok");
    return server.users.get("team")!.rules.list.map(({ policyType, resource }) =>
      `${policyType} ${resource}`
    );
  };
  assert.equal(await server.ask("AUTH_UPDATE_ACL", { subject }, { policies: [] }), "The policies is empty.");
  await server.ask("AUTH_UPDATE_ACL", {}, aclToJson({ username: "team", rules: [allow("Topic:u", "Pub")] }));
  assert.deepEqual(await leftAfter({ resource: "topic:t" }), [
    "Custom Group:g",
    "Custom Topic:u",
    "Default Topic:t",
  ]);
  assert.deepEqual(await leftAfter({ resource: "Topic:t", policyType: "Default" }), [
    "Custom Group:g",
    "Custom Topic:u",
  ]);
  assert.deepEqual([await leftAfter({}), await server.ask("AUTH_GET_ACL", { subject })], [[], "ok"]);
  assert.equal(await server.ask("AUTH_GET_ACL", { subject: "User:nobody" }), "The subject is not exist.");
});

test("lists are sorted and filtered, and show passwords only to a super user", async () => {
  const server = new Server();
  const listed = async (fields: Fields = {}) =>
    (await server.ask("AUTH_LIST_USERS", fields)).map(({ username, password }: Fields) =>
      `${username} ${password}`
    );
  assert.deepEqual([await listed(), await listed({ filter: "ea" })], [["root of root", "team of team"], [
    "team of team",
  ]]);
  server.isSignedByRoot = false;
  assert.deepEqual(await listed({ [COPY_FIELD]: "true" }), ["root ******", "team ******"]);
  assert.equal((await server.ask("AUTH_GET_USER", { username: "team" })).password, "******");

  const aclOf = (rules: typeof RULES) =>
    JSON.parse(new TextDecoder().decode(encodeJson([aclToJson({ username: "team", rules })])));
  assert.deepEqual(await server.ask("AUTH_LIST_ACL", {}), aclOf(RULES));
  assert.deepEqual(
    await server.ask("AUTH_LIST_ACL", { subjectFilter: "User:t", resourceFilter: "Topic" }),
    aclOf(RULES.slice(1)),
  );
  for (const filter of ["subjectFilter", "resourceFilter"]) {
    assert.deepEqual(await server.ask("AUTH_LIST_ACL", { [filter]: "root" }), []);
  }
});

test("a small table is one page, and a later page is one of 256 branches", async () => {
  const server = new Server();
  const handlers = new Map(
    userHandlers({ users: server.users, takesRepeats: () => false, superUserOf: () => undefined }),
  );
  const pageOf = async (page: number) => {
    const answer = await new MemoryConnection().ask(handlers, {
      code: RequestCode.AUTH_LIST_USERS,
      fields: { [PAGE_FIELD]: `${page}` },
    });
    return [(parseJson(bodyBytes(answer)) as Fields[]).map(({ username }) => username), answer.fields];
  };
  assert.deepEqual(await pageOf(0), [["root", "team"], undefined]);
  assert.deepEqual(await pageOf(Math.floor(leafOf("team") / 256)), [["team"], { [PAGE_COUNT_FIELD]: "256" }]);
});

test("anybody may create the first super user, and afterwards only a super user changes anything", async () => {
  const server = Object.assign(new Server(), { isSignedByRoot: false });
  server.users.delete("root");
  const create = (username: string) =>
    server.ask("AUTH_CREATE_USER", { username }, { password: "p", userType: "Super" });
  assert.deepEqual([await create("first"), await create("second")], [
    "ok",
    "Changing users and rules needs the signature of a super user.",
  ]);
  assert.deepEqual([
    await server.ask("AUTH_GET_USER", { username: "second" }),
    await server.ask("AUTH_GET_USER", {}),
  ], ["ok", "The username is blank"]);
});

test("the audit log names who was changed, and which rules", async () => {
  const server = new Server();
  const lines = await logged(async () => {
    await server.ask(
      "AUTH_CREATE_ACL",
      { AccessKey: "root" },
      aclToJson({ username: "team", rules: [allow("Topic:u", "Pub")] }),
    );
    await server.ask("AUTH_DELETE_ACL", { subject: "User:team", resource: "Topic:u" });
    await server.ask("AUTH_DELETE_USER", { username: "team" });
  }, "info");
  assert.match(
    lines.join("\n"),
    /User:root .*User:team.*Topic:u.*\n.*Custom rule for Topic:u of User:team.*\n.*deleted User:team/,
  );
});

test("a user's rules are shown alone or by the page, and a list that is too long for a frame is refused", async () => {
  const server = new Server();
  const [own] = await server.ask("AUTH_LIST_ACL", {});
  assert.deepEqual(await server.ask("AUTH_GET_ACL", { subject: "User:team" }), own);
  assert.deepEqual(
    await server.ask("AUTH_LIST_ACL", { [PAGE_FIELD]: `${Math.floor(leafOf("root") / 256)}` }),
    [],
  );
  server.users.tree.values = () => Array(100_001).fill(server.users.get("root")).values();
  assert.match(await server.ask("AUTH_LIST_USERS", {}), /more than 100000 users match/);
});
