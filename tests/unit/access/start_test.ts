// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { encodeJson } from "../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { type Member, newBrokerSet } from "../../harness/broker_set.ts";
import { eventually } from "../../harness/until.ts";
import { CLOSED, inDirectory, passwordOf, signed, withBroker } from "./closed_broker.ts";

const TIMEOUT_MS = 30_000;

test("unusable access settings and user stores stop the start only if users are checked", () =>
  inDirectory(async (directory) => {
    const database = join(directory, "config", "users");
    mkdirSync(database, { recursive: true });
    writeFileSync(join(database, "CURRENT"), "damaged");
    const cases: [string[], RegExp][] = [
      [["authenticationProvider=com.example.Ldap"], /can't load Java classes/],
      [["initAuthenticationUser=junk"], /must be \{"username"/],
      [["innerClientAuthenticationCredentials={}"], /must be \{"accessKey"/],
      [["migrateAuthFromV1Enabled=true", "rocketmqHome="], /rocketmqHome/],
      [[`storePathRootDir=${directory}`], /Apache's users in .* can't be read/],
    ];
    for (const [pairs, problem] of cases) {
      await withBroker(pairs, () => {});
      await assert.rejects(withBroker([...CLOSED, ...pairs], () => {}), problem);
    }
  }));

test("a master with a new disk takes the users from its slave before it serves", async () => {
  const inner = JSON.stringify({ accessKey: "inner", secretKey: passwordOf("inner") });
  const { master, slave, stop } = await newBrokerSet(
    ...CLOSED,
    `innerClientAuthenticationCredentials=${inner}`,
  );
  const client = new RemotingClient();
  const fields = { username: "alice" };
  const admitsAlice = async ({ address }: Member) =>
    (await client.request(address, signed("alice", { code: RequestCode.AUTH_GET_USER, fields }), TIMEOUT_MS))
      .code === 0;
  try {
    await master.start();
    const body = encodeJson({ password: passwordOf("alice") });
    await client.request(
      master.address,
      signed("root", { code: RequestCode.AUTH_CREATE_USER, fields, body }),
      TIMEOUT_MS,
    );
    await slave.start();
    await eventually(() => admitsAlice(slave));
    await master.stop();
    master.loseStore();
    await master.start();
    assert.ok(await admitsAlice(master));
  } finally {
    client.close();
    await stop();
  }
});
