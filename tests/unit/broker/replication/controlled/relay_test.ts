// SPDX-License-Identifier: Apache-2.0
/** Producers with an old route, while the master moves. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { systemClock } from "../../../../../src/base/loop/system_clock.ts";
import { FORWARDED_FIELD } from "../../../../../src/protocol/headers/member.ts";
import { endTransactionRequest } from "../../../../../src/protocol/headers/transaction.ts";
import { parseOffsetMessageId } from "../../../../../src/protocol/message/message_id.ts";
import { SysFlag } from "../../../../../src/protocol/message/sys_flag.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { CLOSED, passwordOf } from "../../../access/closed_broker.ts";
import { Rmq } from "../../../cli/admin/rmq.ts";
import { sendRequest } from "../../../../harness/requests.ts";
import { eventually } from "../../../../harness/until.ts";
import { TIMEOUT_MS, withSet } from "./set_steps.ts";

const timeout = TIMEOUT_MS;
const { SUCCESS, NO_PERMISSION, SERVICE_NOT_AVAILABLE } = ResponseCode;
/** Sends wait for seconds only, which a busy machine must not use up. */
const patientClock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() / 20 };

test(
  "one connection that never repeats a send loses none and keeps its order through three elections",
  { timeout },
  withSet(
    { count: 3, pairs: ["minInSyncReplicas=2", "slaveTimeout=60000"] },
    async ({ members, set, startAll, settled, send }) => {
      for (const member of members) member.clock = patientClock;
      await startAll();
      const offsets: number[] = [];
      const sendNext = async () => {
        const { code, remark, fields } = await send(members[0], `m${offsets.length}`);
        assert.equal(code, SUCCESS, remark ?? "");
        offsets.push(Number(fields!.queueOffset));
      };
      await sendNext();
      for (const id of [2, 3, 1]) {
        let isMoved = false;
        const moving = new Rmq(set.nameServer.address).json("broker", "elect", "broker-a", String(id))
          .then(() => settled(id, [1, 2, 3])).finally(() => isMoved = true);
        while (!isMoved) await sendNext();
        await moving;
        await sendNext();
      }
      assert.deepEqual(offsets, offsets.map((_, index) => index));
    },
  ),
);

const credentials = { accessKey: "inner", secretKey: passwordOf("inner") };

test(
  "a slave holds no send of a stranger that claims to be forwarded",
  { timeout },
  withSet(
    {
      credentials,
      pairs: [...CLOSED, `innerClientAuthenticationCredentials=${JSON.stringify(credentials)}`],
    },
    async ({ members: [, two], startAll }) => {
      await startAll();
      using cleanup = new DisposableStack();
      const stranger = cleanup.adopt(new RemotingClient(), (client) => client.close());
      const { code, fields, body } = sendRequest({ topic: "T", header: { [FORWARDED_FIELD]: "1" } });
      const requests = [{ code, fields, body: body! }, { code: RequestCode.GET_BROKER_CONFIG }];
      const refused: number[] = [];
      await Promise.all(requests.map(async (request) => {
        assert.equal((await stranger.request(two.member.address, request, timeout)).code, NO_PERMISSION);
        refused.push(request.code);
      }));
      assert.deepEqual(refused, [code, RequestCode.GET_BROKER_CONFIG]);
    },
  ),
);

test(
  "a former master checks the producer's rights, and forwards the end of a transaction",
  { timeout },
  withSet(
    {
      credentials,
      pairs: [...CLOSED, `innerClientAuthenticationCredentials=${JSON.stringify(credentials)}`],
    },
    async ({ members: [one, two], startAll, settled, elect, send, ask }) => {
      await startAll();
      await send(one, "first");
      assert.equal((await send(two, "to a member that was never master")).code, SERVICE_NOT_AVAILABLE);
      await elect(2);
      await settled(2, [1, 2]);

      const stranger = new RemotingClient();
      const { code, fields, body } = sendRequest({ topic: "T" });
      const refusal = await stranger.request(one.member.address, { code, fields, body: body! }, timeout);
      stranger.close();
      assert.equal(refusal.code, NO_PERMISSION);

      const half = await send(one, "half", {
        header: { sysFlag: String(SysFlag.TRANSACTION_PREPARED) },
        properties: { TRAN_MSG: "true", PGROUP: "p" },
      });
      assert.equal(half.code, SUCCESS);
      const end = (commitLogOffset: number) =>
        ask(one, {
          code: RequestCode.END_TRANSACTION,
          fields: endTransactionRequest.encode({
            topic: "T",
            producerGroup: "p",
            tranStateTableOffset: Number(half.fields!.queueOffset),
            commitLogOffset,
            commitOrRollback: SysFlag.TRANSACTION_COMMIT,
            fromTransactionCheck: true,
            msgId: half.fields!.msgId,
            transactionId: undefined,
          }),
        });
      assert.match((await end(1 << 30)).remark!, /this broker is a slave/);
      assert.equal((await end(parseOffsetMessageId(half.fields!.msgId!)!.physicalOffset)).code, SUCCESS);
      await eventually(async () => {
        const { fields } = await ask(two, {
          code: RequestCode.GET_MAX_OFFSET,
          fields: { topic: "T", queueId: "0" },
        });
        return fields?.offset === "2";
      });
    },
  ),
);

test(
  "a former master in a dry run does not sign a stranger's send for a master that enforces",
  { timeout },
  withSet(
    {
      credentials,
      pairs: [...CLOSED, `innerClientAuthenticationCredentials=${JSON.stringify(credentials)}`],
    },
    async ({ members: [one, two], settled, elect, send, ask }) => {
      await one.start("accessDryRun=true");
      await settled(1, [1]);
      await two.start();
      await settled(1, [1, 2]);
      await send(one, "first");
      await elect(2);
      await settled(2, [1, 2]);
      using cleanup = new DisposableStack();
      const stranger = cleanup.adopt(new RemotingClient(), (client) => client.close());
      const { code, fields, body } = sendRequest({ topic: "T", body: "unsigned" });
      const answer = await stranger.request(one.member.address, { code, fields, body: body! }, timeout);
      assert.equal(answer.code, NO_PERMISSION);
      const end = await ask(two, { code: RequestCode.GET_MAX_OFFSET, fields: { topic: "T", queueId: "0" } });
      assert.equal(end.fields?.offset, "1");
    },
  ),
);
