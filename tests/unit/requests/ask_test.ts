// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { tryJson } from "../../../src/requests/ask.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";

const refusing = (remark: string) => ({
  address: "127.0.0.1:1",
  timeoutMs: 1000,
  peer: { request: async () => ({ code: ResponseCode.NO_PERMISSION, remark }) },
});

test("the released broker's refusal of an unknown request means that it lacks it", async () => {
  const remarks = [
    "User:shop has no permission for request 56740, which needs a super user.",
    "Need admin permission for request code=56740, but accessKey=shop is not",
  ];
  for (const remark of remarks) assert.equal(await tryJson(refusing(remark), 56740, {}), undefined);
  await assert.rejects(
    tryJson(refusing("User:shop has no permission to access Group:g"), 56740, {}),
    /Group:g/,
  );
});
