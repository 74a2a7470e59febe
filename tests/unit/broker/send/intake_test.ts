// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { intakeOf } from "../../../../src/broker/send/intake.ts";
import { draft } from "../../../harness/store.ts";

test("a retry stays a copy in a set that requires members, so a disk that refuses sends takes it", () => {
  const kinds: unknown[] = [];
  const store = { append: (_: unknown, kind: unknown) => kinds.push(kind) };
  intakeOf({ store, requireMembers() {} }).store.append(draft("T", "retry"), "copy");
  assert.deepEqual(kinds, ["copy"]);
});
