// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type AnnouncedMaster,
  haInfoHandlers,
  type HaInfoOptions,
} from "../../../../../src/broker/replication/classic/ha_info.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { Dispatch } from "../../../../../src/remoting/dispatch.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";

const MASTER = { masterHaAddress: "10.0.0.1:10912", masterFlushOffset: 7, masterAddress: "10.0.0.1:10911" };
const FIELDS = { masterHaAddress: "10.0.0.1:10912", masterFlushOffset: "7", masterAddress: "10.0.0.1:10911" };

function ask(options: HaInfoOptions, fields: Record<string, string>) {
  const dispatch = new Dispatch(new Map(haInfoHandlers(options)));
  return new MemoryConnection().ask(dispatch, { code: RequestCode.EXCHANGE_BROKER_HA_INFO, fields });
}

test("a slave responds once it has stopped acting as master", async () => {
  const told: AnnouncedMaster[] = [];
  let end = () => {};
  const onAnnounced = (master: AnnouncedMaster) => {
    told.push(master);
    return new Promise<void>((resolve) => end = resolve);
  };
  let isAnswered = false;
  const answered = ask({ own: undefined, onAnnounced }, FIELDS).then((answer) => (isAnswered = true, answer));
  assert.deepEqual(told, [{ haAddress: "10.0.0.1:10912", address: "10.0.0.1:10911", brokerName: undefined }]);
  assert.equal(isAnswered, false);
  end();
  assert.equal((await answered).code, ResponseCode.SUCCESS);
});

test("a master reports its own details and ignores announcements", async () => {
  const onAnnounced = () => assert.fail("told");
  for (const fields of [{ masterHaAddress: "" }, { masterHaAddress: "10.0.0.9:1" }]) {
    const answer = await ask({ own: () => MASTER, onAnnounced }, fields);
    assert.equal(answer.code, ResponseCode.SUCCESS);
    assert.deepEqual({ ...answer.fields }, FIELDS);
  }
});

test("a slave has no details to report", async () => {
  const { code, fields } = await ask({ own: undefined, onAnnounced: () => assert.fail("told") }, {});
  assert.equal(code, ResponseCode.SUCCESS);
  assert.equal(fields, undefined);
});
