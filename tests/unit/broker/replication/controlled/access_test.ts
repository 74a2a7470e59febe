// SPDX-License-Identifier: Apache-2.0
/** A deleted user stays deleted on every member. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeJson } from "../../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { CLOSED, passwordOf, signed } from "../../../access/closed_broker.ts";
import { eventually } from "../../../../harness/until.ts";
import { Client as MqttClient } from "../../../mqtt/client.ts";
import {
  type ControlledSet,
  type CuttableMember,
  TIMEOUT_MS,
  unlessReopening,
  withSet,
} from "./set_steps.ts";

const timeout = TIMEOUT_MS;
const { SUCCESS, NO_PERMISSION, SERVICE_NOT_AVAILABLE } = ResponseCode;
const credentials = { accessKey: "inner", secretKey: passwordOf("inner") };
const CLOSED_SET = [...CLOSED, `innerClientAuthenticationCredentials=${JSON.stringify(credentials)}`];
const SHORT_LEASE = [...CLOSED_SET, "accessLeaseTime=3000", "mqttPort=0"];
const MQTT_SERVER_UNAVAILABLE = 0x88;

async function codeFor(
  name: string,
  { member }: CuttableMember,
  code: number = RequestCode.GET_BROKER_CONFIG,
) {
  const client = new RemotingClient();
  try {
    return (await client.request(member.address, signed(name, { code }), timeout)).code;
  } finally {
    client.close();
  }
}

function answers(name: string, member: CuttableMember, code: number): Promise<unknown> {
  return eventually(unlessReopening(async () => await codeFor(name, member) === code));
}

async function change({ ask }: ControlledSet, master: CuttableMember, code: number, username: string) {
  const body = encodeJson({ password: passwordOf(username), userType: "Super" });
  assert.equal((await ask(master, { code, fields: { username }, body })).code, SUCCESS);
}

test(
  "the deleted first user returns neither at a role change nor at a restart",
  { timeout },
  withSet({ pairs: [...CLOSED_SET, "slaveTimeout=60000"], credentials }, async (steps) => {
    const { members: [one, two], settled } = steps;
    await steps.startAll();
    await change(steps, one, RequestCode.AUTH_DELETE_USER, "root");
    await one.member.stop();
    await settled(2, [2]);
    assert.equal(await codeFor("root", two), NO_PERMISSION);
    await one.start();
    await settled(2, [1, 2]);
    assert.equal(await codeFor("root", one), NO_PERMISSION);
  }),
);

test(
  "a member that can't follow its master serves no client until it has the users again",
  { timeout },
  withSet({ pairs: SHORT_LEASE, credentials }, async (steps) => {
    const { members: [one, two], settled } = steps;
    await steps.startAll();
    await change(steps, one, RequestCode.AUTH_CREATE_USER, "alice");
    await answers("alice", two, SUCCESS);
    await two.member.stop();
    await settled(1, [1]);
    await change(steps, one, RequestCode.AUTH_DELETE_USER, "alice");
    two.cutLog();
    await two.start("accessDryRun=true");
    assert.equal(await codeFor("alice", two), SERVICE_NOT_AVAILABLE);
    assert.equal(await codeFor("stranger", two), SERVICE_NOT_AVAILABLE);
    assert.equal(await codeFor("inner", two), SUCCESS);
    assert.equal(await codeFor("root", two, RequestCode.GET_BROKER_EPOCH_CACHE), SUCCESS);
    await two.member.stop();
    two.heal();
    await two.start();
    await answers("root", two, SUCCESS);
    assert.equal(await codeFor("alice", two), NO_PERMISSION);
  }),
);

test(
  "a master serves while its slave follows it, and ends its clients' connections once it is cut off",
  { timeout },
  withSet({ pairs: SHORT_LEASE, credentials }, async (steps) => {
    const { members: [one, two] } = steps;
    await steps.startAll();
    two.cutController();
    one.cutController();
    const sinceMs = performance.now();
    await eventually(async () =>
      performance.now() - sinceMs > 3500 && await codeFor("root", one) === SUCCESS
    );

    const client = new RemotingClient({ credentials: { accessKey: "root", secretKey: passwordOf("root") } });
    try {
      const connection = await client.connection(one.member.address);
      await client.request(one.member.address, { code: RequestCode.GET_BROKER_CONFIG }, timeout);
      two.cutLog();
      await new Promise<void>((resolve) => connection.onClose(() => resolve()));
    } finally {
      client.close();
    }
    assert.equal(await codeFor("root", one), SERVICE_NOT_AVAILABLE);
    const mqtt = MqttClient.to(one.member.broker!.protocols.get("mqtt")!.address, 5);
    await mqtt.connect("device", { username: "root", password: passwordOf("root") });
    assert.equal(mqtt.code, MQTT_SERVER_UNAVAILABLE);
  }),
);
