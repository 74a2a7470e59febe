// SPDX-License-Identifier: Apache-2.0
/** The programs that teach the TypeScript client print what the manual says, and exit. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { startTestBroker } from "../../../src/testing/mod.ts";
import { runScript } from "./example.ts";
import { programsOn } from "./manual_programs.ts";

const client = new URL("../../../src/client/mod.ts", import.meta.url).href;

async function outputOf(program: string): Promise<string[]> {
  await using broker = await startTestBroker();
  const file = join(broker.storeDirectory, "guide.ts");
  const local = program.replace("127.0.0.1:9876", broker.nameServers).replace(
    "127.0.0.1:10911",
    broker.brokerAddress,
  );
  writeFileSync(file, local.replace('"rmq"', JSON.stringify(client)));
  return await runScript(file, "guide", []);
}

test(
  "the programs of the TypeScript guide print the comments at their ends",
  { timeout: 300_000 },
  async () => {
    const programs = programsOn("develop/typescript.md");
    assert.equal(programs.length, 4);
    for (const program of programs) {
      assert.deepEqual(
        await outputOf(program),
        program.match(/(?<=^\/\/ ).*/gm),
      );
    }
  },
);

test("the first program in JavaScript prints its message", { timeout: 300_000 }, async () => {
  const [program] = programsOn("start/first-message.md");
  assert.deepEqual(await outputOf(program), ["hello from JavaScript"]);
});
