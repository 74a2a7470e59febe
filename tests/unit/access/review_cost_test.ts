// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { AccessControl } from "../../../src/access/control.ts";
import { MAY_CONSUME } from "../../../src/access/copies.ts";
import { Gate } from "../../../src/access/gate/gate.ts";
import { userScheme } from "../../../src/access/users/scheme.ts";
import { userOf } from "../../../src/access/users/user.ts";
import { Users } from "../../../src/access/users/users.ts";
import { nextTurn } from "../../../src/base/loop/slices.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { SlowClock } from "../../harness/slow_clock.ts";
import { eventually } from "../../harness/until.ts";

test("many changes of users share their reviews of waiting pulls, and the last change counts", async () => {
  const clock = new SlowClock();
  const users = new Users();
  const checks = {
    authenticationEnabled: false,
    authorizationEnabled: false,
    authenticationWhitelist: [],
    authorizationWhitelist: [],
  };
  let checkCount = 0;
  const scheme = userScheme(users, checks);
  const waived: typeof scheme.waived = (caller) => {
    checkCount++;
    return scheme.waived(caller);
  };
  const needs = new Map([[RequestCode.PULL_MESSAGE, () => []]]);
  const gate = new Gate(
    new AccessControl({ ...scheme, waived }, clock, () => false),
    needs,
    clock,
    MAY_CONSUME,
  );
  const connections = Array.from({ length: 300 }, () => new MemoryConnection());
  for (const connection of connections) gate.admit(connection.incoming({ code: RequestCode.PULL_MESSAGE }));

  checkCount = 0;
  for (let index = 0; index < 20; index++) {
    users.put(userOf({ username: `user${index % 2}`, password: `password ${index}` }));
    await nextTurn();
  }
  let countBefore = -1;
  while (countBefore !== checkCount) {
    countBefore = checkCount;
    await nextTurn();
  }
  assert.ok(checkCount <= 2 * connections.length, `${checkCount} checks`);

  users.delete("user0");
  await nextTurn();
  checks.authenticationEnabled = true;
  users.delete("user1");
  await eventually(() => connections.every(({ closed }) => closed));
});
