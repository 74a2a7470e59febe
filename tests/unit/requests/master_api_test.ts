// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { MasterApi } from "../../../src/requests/master_api.ts";
import { MalformedError } from "../../../src/protocol/header.ts";
import { ResponseError } from "../../../src/protocol/response_error.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";

function log(minOffset: number, maxOffset: number) {
  const body = new TextEncoder().encode(
    JSON.stringify({ table: { commitLogMinOffset: `${minOffset}`, commitLogMaxOffset: `${maxOffset}` } }),
  );
  return new MasterApi(new MemoryConnection({ onRequest: () => ({ code: ResponseCode.SUCCESS, body }) }))
    .log();
}

test("an Apache log without files counts as empty", async () => {
  assert.deepEqual(await log(-1, 0), { minOffset: 0, maxOffset: 0 });
  assert.deepEqual(await log(1024, 4096), { minOffset: 1024, maxOffset: 4096 });
  await assert.rejects(log(-1, 4096), MalformedError);
});

test("tables larger than a frame are read in pages of one version", async () => {
  const names = ["a", "b", "c", "d", "e"];
  let counter = 1;
  let knowsParts = true;
  const asked: string[] = [];
  const api = new MasterApi(
    new MemoryConnection({
      onRequest({ fields }) {
        const position = fields?.topicSeq ?? fields?.groupSeq;
        asked.push(position ?? "all");
        if (position === undefined || !knowsParts) {
          return { code: ResponseCode.SYSTEM_ERROR, remark: "more than a frame can hold" };
        }
        // A topic is created while the second page is requested.
        if (asked.length === 3 && counter === 1) names.unshift(`new${++counter}`);
        const isSame = fields!.dataVersion !== "" && JSON.parse(fields!.dataVersion).counter === counter;
        const from = isSame ? Number(position) : 0;
        const table = Object.fromEntries(names.slice(from, from + 2).map((name) => [name, {}]));
        const body = { dataVersion: { counter }, topicConfigTable: table, subscriptionGroupTable: table };
        const total = String(names.length);
        return {
          code: ResponseCode.SUCCESS,
          fields: { totalTopicNum: total, totalGroupNum: total },
          body: new TextEncoder().encode(JSON.stringify(body)),
        };
      },
    }),
  );
  const { topics, dataVersion } = await api.topics();
  assert.deepEqual([...topics.keys()], ["new2", "a", "b", "c", "d", "e"]);
  assert.equal(dataVersion.counter, 2);
  assert.deepEqual(asked, ["all", "0", "2", "2", "4"]);
  assert.deepEqual([...(await api.groups()).groups.keys()], names);
  knowsParts = false;
  await assert.rejects(api.topics(), ResponseError);
});
