// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setImmediate } from "node:timers";
import { ConfigFileError, JsonFile } from "../../../../src/broker/state/json_file.ts";
import { MalformedError } from "../../../../src/protocol/header.ts";
import { ResponseError } from "../../../../src/protocol/response_error.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { turns, until } from "../../../harness/until.ts";

const PATH = "/store/config/table.json";
const BACKUP = `${PATH}.bak`;

function setUp(content: Partial<Record<string, string>> = {}) {
  const files = new MemoryFiles();
  files.makeDirectory("/store/config");
  for (const [path, text] of Object.entries(content)) {
    if (text !== undefined) files.replace(path, new TextEncoder().encode(text));
  }
  const clock = new ManualClock();
  return { files, clock, file: new JsonFile(files, clock, PATH) };
}

const textOf = (files: MemoryFiles, path: string) => new TextDecoder().decode(files.read(path));
const textIs = (files: MemoryFiles, text: string) =>
  until(() => files.stat(PATH) !== undefined && textOf(files, PATH) === text);
const fillDisk = (files: MemoryFiles) => files.fail({ operation: "create", code: "ENOSPC", times: Infinity });
const load = (file: JsonFile) => file.load((object) => object.a);

describe("JsonFile.load()", () => {
  test("returns undefined without a file or backup", () => {
    assert.equal(load(setUp().file), undefined);
  });

  test("reads what fastjson writes", () => {
    const { file } = setUp({ [PATH]: `{\n\t"a":{0:5,1:7\n\t}\n}` });
    assert.deepEqual(load(file), { 0: 5, 1: 7 });
  });

  test("reads the backup where the file is missing, empty or broken", () => {
    for (const broken of [undefined, "", "{", "\0\0\0\0", "[]", "7"]) {
      const { file } = setUp({ [PATH]: broken, [BACKUP]: `{"a":1}` });
      assert.equal(load(file), 1, JSON.stringify(broken));
    }
  });

  test("reads the backup if the content is invalid", () => {
    const { file } = setUp({ [PATH]: `{"a":"x"}`, [BACKUP]: `{"a":1}` });
    const value = file.load((object) => {
      if (typeof object.a !== "number") throw new MalformedError("a is no number");
      return object.a;
    });
    assert.equal(value, 1);
  });

  test("fails if neither the file nor its backup is readable", () => {
    for (
      const content of [
        { [PATH]: "{" },
        { [BACKUP]: "{" },
        { [PATH]: "{", [BACKUP]: "" },
        { [PATH]: "", [BACKUP]: "{" },
        { [PATH]: "{", [BACKUP]: "{" },
      ]
    ) {
      assert.throws(() => load(setUp(content).file), (error) => {
        assert.ok(error instanceof ConfigFileError);
        assert.match(error.message, /table\.json.*can't be read/);
        return true;
      });
    }
  });

  test("does not fall back to the backup on an access error", () => {
    for (const code of ["EACCES", "EMFILE"] as const) {
      const { file, files } = setUp({ [PATH]: `{"a":2}`, [BACKUP]: `{"a":1}` });
      const fault = files.fail({ operation: "read", code, path: /table\.json$/, times: 1 });
      assert.throws(() => load(file), (error) => {
        assert.ok(error instanceof ConfigFileError);
        assert.match(error.message, new RegExp(`table\\.json: this process can't open it .*${code}`));
        return true;
      });
      assert.equal(fault.hits, 1);
      assert.equal(load(file), 2);
    }
  });

  test("treats an empty file without a backup as an empty table", () => {
    assert.equal(load(setUp({ [PATH]: "" }).file), undefined);
  });

  test("does not hide errors of its caller", () => {
    const { file } = setUp({ [PATH]: "{}" });
    assert.throws(() =>
      file.load(() => {
        throw new TypeError("a bug");
      }), TypeError);
  });
});

describe("JsonFile.write()", () => {
  test("keeps the previous content as backup", () => {
    const { file, files } = setUp();
    file.write({ a: 1 });
    assert.equal(files.stat(BACKUP), undefined);
    file.write({ a: 2 });
    assert.equal(textOf(files, PATH), `{"a":2}`);
    assert.equal(textOf(files, BACKUP), `{"a":1}`);
  });

  test("keeps the backup while it is the only good content", () => {
    const { file, files } = setUp({ [PATH]: "broken", [BACKUP]: `{"a":1}` });
    assert.equal(load(file), 1);
    file.write({ a: 2 });
    assert.equal(textOf(files, BACKUP), `{"a":1}`);
    file.write({ a: 3 });
    assert.equal(textOf(files, BACKUP), `{"a":2}`);
  });

  test("fails with the name of the file, and keeps the content", () => {
    const { file, files } = setUp({ [PATH]: `{"a":1}` });
    fillDisk(files);
    assert.throws(() => file.write({ a: 2 }), (error) => {
      assert.ok(error instanceof ResponseError);
      assert.match(error.remark, /table\.json can't be written: ENOSPC/);
      return true;
    });
    assert.equal(load(file), 1);
  });
});

describe("JsonFile.writeSoon()", () => {
  test("coalesces the changes of one turn", async () => {
    const { file, files, clock } = setUp();
    let value = 1;
    file.writeSoon(() => ({ a: value }));
    file.writeSoon(() => ({ a: value }));
    value = 2;
    assert.equal(files.stat(PATH), undefined);
    clock.advance(0);
    await textIs(files, `{"a":2}`);
    assert.equal(clock.timerCount, 0);
  });

  test("writes again after a change during the write", async () => {
    const { file, clock, files } = setUp();
    let value = 1;
    file.writeSoon(() => ({ a: value }));
    clock.advance(0);
    value = 2;
    file.writeSoon(() => ({ a: value }));
    await textIs(files, `{"a":1}`);
    assert.ok(file.isPending);
    clock.advance(0);
    await textIs(files, `{"a":2}`);
    await until(() => !file.isPending);
  });

  test("is superseded by a concurrent write()", async () => {
    const { file, clock, files } = setUp();
    file.writeSoon(() => ({ a: 1 }));
    clock.advance(0);
    file.write({ a: 2 });
    assert.equal(file.isPending, false);
    await until(() => files.list("/store/config").join() === "table.json");
    assert.equal(textOf(files, PATH), `{"a":2}`);
  });

  test("waits ten times as long as the last write took", async () => {
    const { file, files, clock } = setUp();
    const slow = (a: number) => ({
      get a() {
        clock.advance(100);
        return a;
      },
    });
    file.write(slow(1));
    file.writeSoon(() => slow(2));
    clock.advance(999);
    assert.equal(textOf(files, PATH), `{"a":1}`);
    clock.advance(1);
    await textIs(files, `{"a":2}`);
  });

  test("retries with the latest content after a failure", async () => {
    const { file, files, clock } = setUp();
    let value = 1;
    const full = fillDisk(files);
    file.writeSoon(() => ({ a: value }));
    clock.advance(0);
    await until(() => clock.timerCount === 1);
    assert.equal(files.stat(PATH), undefined);
    value = 2;
    full.remove();
    clock.advance(5000);
    await textIs(files, `{"a":2}`);
    assert.equal(clock.timerCount, 0);
  });

  test("is done by flush() and by write()", () => {
    const { file, files, clock } = setUp();
    file.writeSoon(() => ({ a: 1 }));
    file.flush();
    assert.equal(textOf(files, PATH), `{"a":1}`);
    file.writeSoon(() => ({ a: 2 }));
    file.write({ a: 3 });
    assert.equal(clock.timerCount, 0);
    file.flush();
    assert.equal(textOf(files, PATH), `{"a":3}`);
  });

  test("has no write in flight when flush() resolves", async () => {
    const { file, files, clock } = setUp();
    file.writeSoon(() => ({ a: 1 }));
    clock.advance(0);
    await Promise.resolve();
    assert.equal(files.openPaths.length, 1);
    await file.flush();
    assert.deepEqual(files.openPaths, []);
    assert.deepEqual(files.list("/store/config"), ["table.json"]);
  });

  test("stays pending after a failed write()", async () => {
    const { file, files, clock } = setUp();
    file.writeSoon(() => ({ a: 1 }));
    const full = fillDisk(files);
    assert.throws(() => file.write({ a: 2 }), ResponseError);
    full.remove();
    clock.advance(0);
    await textIs(files, `{"a":1}`);
  });
});

describe("JsonFile.writeInPieces()", () => {
  test("joins the pieces and keeps the previous content as backup", async () => {
    const { file, files } = setUp({ [PATH]: `{"a":1}` });
    await file.writeInPieces([`{"a":`, `"ü`, `"}`]);
    assert.equal(textOf(files, PATH), `{"a":"ü"}`);
    assert.equal(textOf(files, BACKUP), `{"a":1}`);
    assert.deepEqual(files.list("/store/config").sort(), ["table.json", "table.json.bak"]);
  });

  test("leaves a whole file whenever the process dies", async () => {
    for (let at = 0;; at++) {
      const { file, files } = setUp({ [PATH]: `{"a":1}` });
      files.dieAt(files.changeCount + at);
      await Promise.race([file.writeInPieces([`{"a":2}`]).catch(() => {}), turns(10)]);
      const { isDead } = files;
      assert.ok([`{"a":1}`, `{"a":2}`].includes(textOf(files.kill(), PATH)));
      if (!isDead) break;
    }
  });

  test("replaces what a crash left half written", async () => {
    const { file, files } = setUp({ [`${PATH}.pieces.tmp`]: "half" });
    assert.equal(load(file), undefined);
    await file.writeInPieces([`{"a":1}`]);
    assert.equal(load(file), 1);
    assert.deepEqual(files.list("/store/config"), ["table.json"]);
  });

  test("yields to the event loop between slow pieces", async () => {
    const { file, clock } = setUp();
    const order: string[] = [];
    function* pieces() {
      order.push("first");
      clock.advance(5);
      yield "{";
      order.push("second");
      yield "}";
    }
    setImmediate(() => order.push("other work"));
    await file.writeInPieces(pieces());
    assert.deepEqual(order, ["first", "other work", "second"]);
  });

  test("does not overwrite a later write()", async () => {
    const { file, files } = setUp();
    const calls = [file.writeInPieces([`{"a":1}`]), file.writeInPieces([`{"a":2}`])];
    file.write({ a: 3 });
    assert.deepEqual(await Promise.all(calls), [false, false]);
    assert.equal(load(file), 3);
    assert.deepEqual(files.list("/store/config"), ["table.json"]);
  });

  test("keeps the backup while it is the only good content", async () => {
    const { file, files } = setUp({ [PATH]: "broken", [BACKUP]: `{"a":1}` });
    assert.equal(load(file), 1);
    await file.writeInPieces([`{"a":2}`]);
    assert.equal(textOf(files, BACKUP), `{"a":1}`);
    assert.equal(textOf(files, PATH), `{"a":2}`);
  });
});
