// SPDX-License-Identifier: Apache-2.0
/** The commands and the Java program of docs/start/first-message.md. `typescript_guide_test.ts` runs its other program. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { startTestBroker } from "../../../src/testing/mod.ts";
import { interopTest } from "../../interop/suite.ts";
import { runJavaFiles, runRmq } from "./example.ts";

const page = readFileSync(new URL("../../../docs/start/first-message.md", import.meta.url), "utf8");

interopTest("the commands send a first message and show it", { needs: [] }, async () => {
  await using broker = await startTestBroker();
  let output: string[] = [];
  for (const [command] of page.matchAll(/(?<=^rmq )(topic|message) .*/gm)) {
    const words = [...command.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word);
    output = await runRmq(...words, "-n", broker.nameServers);
  }
  assert.match(output.join("\n"), /my first message/);
});

interopTest("the Java program prints its message and exits", { needs: ["5.5.0"] }, async () => {
  await using broker = await startTestBroker({ topics: ["hello"] });
  const directory = await mkdtemp(join(tmpdir(), "rmq-first-message-"));
  try {
    const file = join(directory, "Hello.java");
    await writeFile(file, /```java\n([^`]*)```/.exec(page)![1]);
    assert.deepEqual(await runJavaFiles([file], "Hello", broker.nameServers), ["hello from Java"]);
  } finally {
    await rm(directory, { recursive: true });
  }
});
