// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { collectYoung } from "../../../../src/base/runtime/collection.ts";

test("the runtime still has the call behind collectYoung", () => {
  assert.doesNotThrow(collectYoung);
});
