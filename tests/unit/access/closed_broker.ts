// SPDX-License-Identifier: Apache-2.0
/** A whole broker with access control, in memory, with both of its ports. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startBroker } from "../../../src/broker/broker.ts";
import { aclToJson, type Action, type Rule } from "../../../src/protocol/bodies/users.ts";
import type { Fields } from "../../../src/protocol/header.ts";
import { encodeJson } from "../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import type { OutgoingRequest } from "../../../src/remoting/command.ts";
import type { Dispatch } from "../../../src/remoting/dispatch.ts";
import { signerOf } from "../../../src/remoting/signature.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { memoryBrokerConfig, NO_SLAVES } from "../../harness/memory_broker.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";

export const passwordOf = (username: string) => `password-of-${username}`;
export const ROOT_USER = `initAuthenticationUser={"username":"root","password":"${passwordOf("root")}"}`;
export const CLOSED = ["authenticationEnabled=true", "authorizationEnabled=true", ROOT_USER];

export function signed(accessKey: string, request: OutgoingRequest, secretKey = passwordOf(accessKey)) {
  return signerOf({ accessKey, secretKey })(request);
}

export function allow(resource: string, ...actions: Action[]): Rule {
  return { policyType: "Custom", resource, actions, sourceIps: [], decision: "Allow" };
}

export function deny(resource: string, ...actions: Action[]): Rule {
  return { ...allow(resource, ...actions), decision: "Deny" };
}

export function pull(consumerGroup: string, topic: string, more: Fields = {}): OutgoingRequest {
  const place = { consumerGroup, topic, queueId: "0", queueOffset: "0", maxMsgNums: "32", commitOffset: "0" };
  const how = { sysFlag: "4", suspendTimeoutMillis: "0", subscription: "*", subVersion: "0" };
  return { code: RequestCode.PULL_MESSAGE, fields: { ...place, ...how, ...more } };
}

export function pop(consumerGroup: string, topic: string, more: Fields = {}): OutgoingRequest {
  const place = { consumerGroup, topic, queueId: "-1", maxMsgNums: "32", initMode: "0" };
  const how = { invisibleTime: "60000", pollTime: "0", bornTime: "0" };
  return { code: RequestCode.POP_MESSAGE, fields: { ...place, ...how, ...more } };
}

export const PROPERTIES = "UNIQ_KEY\x01AC110001\x02WAIT\x01true\x02";

/** A send that is eligible for the fast path. */
export function send(
  topic: string,
  more: Fields = {},
  body: Uint8Array = Buffer.from("hello"),
): OutgoingRequest {
  const fields = { a: "pg", b: topic, c: "TBW102", d: "4", e: "0", f: "0", g: "1700000000000", h: "0" };
  return { code: RequestCode.SEND_MESSAGE_V2, fields: { ...fields, i: PROPERTIES, ...more }, body };
}

export class ClosedBroker {
  readonly clock = new ManualClock();
  readonly ports: Dispatch[] = [];

  ask(request: OutgoingRequest, connection = new MemoryConnection({ remote: "10.0.0.1:5000" })) {
    return connection.ask(this.ports[0], request);
  }

  async codeOf(request: OutgoingRequest, connection?: MemoryConnection): Promise<number> {
    return (await this.ask(request, connection)).code;
  }

  async asRoot(code: number, fields: Fields, json?: object): Promise<void> {
    const answer = await this.ask(signed("root", { code, fields, body: json && encodeJson(json) }));
    assert.equal(answer.code, 0, answer.remark);
  }

  async addUser(username: string, ...rules: Rule[]): Promise<void> {
    await this.asRoot(RequestCode.AUTH_CREATE_USER, { username }, { password: passwordOf(username) });
    if (rules.length > 0) await this.asRoot(RequestCode.AUTH_CREATE_ACL, {}, aclToJson({ username, rules }));
  }
}

export async function withBroker(pairs: readonly string[], use: (broker: ClosedBroker) => unknown) {
  const broker = new ClosedBroker();
  const { settings, live, blackList } = memoryBrokerConfig(["timerWheelEnable=false", ...pairs]);
  const running = await startBroker({
    settings: () => settings,
    config: live,
    configBlackList: blackList,
    files: new MemoryFiles(),
    clock: broker.clock,
    replicationNetwork: NO_SLAVES,
    async listen({ dispatch, port }) {
      broker.ports.push(dispatch);
      return { port, close: async () => {} };
    },
  });
  try {
    await use(broker);
  } finally {
    await running.stop();
  }
}

export async function inDirectory(use: (directory: string) => Promise<void>): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), "rmq-access-"));
  await use(directory).finally(() => rmSync(directory, { recursive: true }));
}
