// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { signerOf } from "../../../src/remoting/signature.ts";

const sign = signerOf({ accessKey: "rocketmq2", secretKey: "12345678" });

test("a request is signed as the AclClientRPCHook of Apache's client 5.4.0 signs it", () => {
  const fields = { topic: "Bestellungen-ü", b: "2", B: "1", _UNIQUE_KEY_QUERY: "true" };
  const signed = sign({ code: 17, fields, body: new TextEncoder().encode("body \u0001 ✓") });
  assert.deepEqual(signed.fields, {
    ...fields,
    AccessKey: "rocketmq2",
    Signature: "sgHyIc8oDaoedky4priEft8To3M=",
  });
});

test("what a request had before stays, and the secret is nowhere in it", () => {
  const request = { code: 105, fields: { topic: "T" } };
  const signed = sign(request);
  assert.deepEqual(request, { code: 105, fields: { topic: "T" } });
  assert.equal(signed.code, 105);
  assert.doesNotMatch(JSON.stringify(signed), /12345678/);
});

test("a request without fields and body is signed by the name alone", () => {
  const { fields } = sign({ code: 106 });
  assert.deepEqual(Object.keys(fields!).sort(), ["AccessKey", "Signature"]);
});
