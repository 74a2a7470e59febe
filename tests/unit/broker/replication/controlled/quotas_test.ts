// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeJson } from "../../../../../src/protocol/java_json.ts";
import { aclToJson } from "../../../../../src/protocol/bodies/users.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { allow, CLOSED, passwordOf, send } from "../../../access/closed_broker.ts";
import { message, sign, TestClient } from "../../../grpc/client.ts";
import { eventually } from "../../../../harness/until.ts";
import { type CuttableMember, TIMEOUT_MS, unlessReopening, withSet } from "./set_steps.ts";

const credentials = { accessKey: "inner", secretKey: passwordOf("inner") };
const PAIRS = [
  ...CLOSED,
  `innerClientAuthenticationCredentials=${JSON.stringify(credentials)}`,
  "slaveTimeout=60000",
  "grpcServerPort=0",
];

test(
  "a quota holds for what a slave or a former master forwards, and on the next master",
  { timeout: TIMEOUT_MS },
  withSet({ pairs: PAIRS, credentials }, async ({ members: [one, two], settled, startAll, ask, elect }) => {
    await startAll();
    const change = async (code: number, json: object) => {
      const { code: result } = await ask(one, {
        code,
        fields: { username: "alice" },
        body: encodeJson(json),
      });
      assert.equal(result, ResponseCode.SUCCESS);
    };
    await ask(one, send("t"));
    await change(RequestCode.AUTH_CREATE_USER, { password: passwordOf("alice") });
    await change(RequestCode.AUTH_CREATE_ACL, aclToJson({ username: "alice", rules: [allow("*", "Pub")] }));
    await change(RequestCode.UPDATE_QUOTA, { type: "User", name: "alice", limits: { sendBytes: 1 } });

    /** The first message leaves a debt that outlasts the test. */
    async function assertLimited({ member }: CuttableMember): Promise<void> {
      const client = sign(
        new TestClient(`http://${member.broker!.grpcAddress}`),
        "alice",
        passwordOf("alice"),
      );
      const sendOne = () => client.code("sendMessage", { messages: [message("t", "x".repeat(1000))] });
      try {
        await eventually(unlessReopening(async () => await sendOne() === "OK"));
        assert.equal(await sendOne(), "TOO_MANY_REQUESTS");
      } finally {
        client.close();
      }
    }
    await assertLimited(two);
    await elect(2);
    await settled(2, [1, 2]);
    await assertLimited(two);
    const producer = new RemotingClient({
      credentials: { accessKey: "alice", secretKey: passwordOf("alice") },
    });
    const relayed = await producer.request(one.member.address, send("t", { quotaUser: "" }), TIMEOUT_MS)
      .finally(() => producer.close());
    assert.match(relayed.remark ?? "", /alice has reached its quota/);
  }),
);
