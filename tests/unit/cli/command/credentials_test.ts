// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { credentialsOf } from "../../../../src/cli/command/credentials.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { Dispatch } from "../../../../src/remoting/dispatch.ts";
import type { Request } from "../../../../src/remoting/request.ts";
import { RemotingServer } from "../../../../src/remoting/server.ts";
import { temporaryDirectory } from "../../../harness/store.ts";
import { Rmq } from "../admin/rmq.ts";

const { path, remove } = temporaryDirectory();
after(remove);

function fileOf(name: string, text: string): string {
  const file = join(path, name);
  writeFileSync(file, text);
  return file;
}

/** A directory with a `conf/tools.yml` of this text. */
let count = 0;
function homeWith(text: string): string {
  const home = join(path, `home-${++count}`);
  mkdirSync(join(home, "conf"), { recursive: true });
  writeFileSync(join(home, "conf", "tools.yml"), text);
  return home;
}

describe("credentialsOf()", () => {
  test("takes the access key from the command line and the secret one from a file", () => {
    const file = fileOf("secret", "12345678\n");
    assert.deepEqual(credentialsOf({ "access-key": "admin", "secret-key-file": file }), {
      accessKey: "admin",
      secretKey: "12345678",
    });
  });

  test("requires both options and a non-empty file", () => {
    assert.throws(() => credentialsOf({ "access-key": "admin" }), /must be used together/);
    assert.throws(() => credentialsOf({ "secret-key-file": "x" }), /must be used together/);
    const missing = join(path, "none");
    assert.throws(
      () => credentialsOf({ "access-key": "admin", "secret-key-file": missing }),
      { message: `cannot read ${missing}: no such file` },
    );
    const empty = fileOf("empty", "\n");
    assert.throws(() => credentialsOf({ "access-key": "admin", "secret-key-file": empty }), /is empty/);
  });

  const files: [what: string, text: string][] = [
    ["as Apache ships it", "# licence\n\naccessKey: rocketmq2\nsecretKey: 12345678\n"],
    ["with quotes", `accessKey: "rocketmq2"\nsecretKey: '12345678' # of the tests\n`],
    [
      "with comments and other keys",
      "other:\n  accessKey: no\naccessKey:   rocketmq2 # who\nsecretKey: 12345678",
    ],
    ["of Windows", "accessKey: rocketmq2\r\nsecretKey: 12345678\r\n"],
  ];
  for (const [what, text] of files) {
    test(`reads a tools.yml ${what}`, () => {
      const keys = credentialsOf({}, { ROCKETMQ_HOME: homeWith(text) });
      assert.deepEqual(keys, { accessKey: "rocketmq2", secretKey: "12345678" });
    });
  }

  test("prefers the command line to tools.yml", () => {
    const home = homeWith("accessKey: rocketmq2\nsecretKey: 12345678\n");
    const given = { "access-key": "admin", "secret-key-file": fileOf("other", "s") };
    assert.equal(credentialsOf(given, { ROCKETMQ_HOME: home })?.accessKey, "admin");
  });

  test("signs nothing without keys, without a file, and without a home", () => {
    for (
      const text of ["", "accessKey: rocketmq2\n", "accessKey:\nsecretKey:\n", 'accessKey: ""\nsecretKey: x']
    ) {
      assert.equal(credentialsOf({}, { ROCKETMQ_HOME: homeWith(text) }), undefined);
    }
    assert.equal(credentialsOf({}, { ROCKETMQ_HOME: join(path, "nowhere") }), undefined);
    assert.equal(credentialsOf({}, {}), undefined);
  });
});

/** Runs `go` against a name server that rejects everything. @returns the fields of each request */
async function asked(go: (rmq: Rmq) => Promise<unknown>): Promise<Request["fields"][]> {
  const fields: Request["fields"][] = [];
  const refuse = (request: Request) => {
    fields.push(request.fields);
    return { code: ResponseCode.NO_PERMISSION, remark: "check signature failed" };
  };
  const dispatch = new Dispatch(new Map([[RequestCode.GET_BROKER_CLUSTER_INFO, refuse]]));
  const server = await RemotingServer.listen({ host: "127.0.0.1", port: 0, dispatch });
  try {
    await go(new Rmq(`127.0.0.1:${server.port}`));
  } finally {
    await server.close();
  }
  return fields;
}

test("commands sign requests, and explain how to pass keys when rejected", async () => {
  const file = fileOf("key", "12345678");
  const fields = await asked(async (rmq) => {
    const keys = ["--access-key", "admin", "--secret-key-file", file];
    const sentence = await rmq.fails("broker", "list", ...keys);
    assert.match(
      sentence,
      /check signature failed \(NO_PERMISSION, code 16\)\. Pass --access-key/,
    );
    assert.doesNotMatch(sentence, /12345678/);
  });
  assert.notEqual(fields.length, 0);
  for (const { AccessKey, Signature } of fields) {
    assert.equal(AccessKey, "admin");
    assert.match(Signature, /^[A-Za-z0-9+/]{27}=$/);
  }
});

test("commands without keys sign nothing", async () => {
  const fields = await asked((rmq) => rmq.fails("broker", "list"));
  assert.deepEqual(Object.keys(fields[0] ?? {}).filter((key) => /AccessKey|Signature/.test(key)), []);
});
