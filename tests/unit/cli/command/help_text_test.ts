// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { fitHelp } from "../../../../src/cli/command/help_text.ts";
import { run } from "../../../../src/cli/run.ts";

const HELP = `Shows one message, wherever it is; a topic is needed for
ids that don't say where.

  rmq get ID [options]

  -t, --topic TOPIC  The topic that it is in; needed for
                     message ids
      --json         JSON
`;

test("a help text that fits is left as it is", () => {
  assert.equal(fitHelp(HELP, 57), HELP);
});

test("wrapping keeps option descriptions aligned", () => {
  assert.equal(
    fitHelp(HELP, 48),
    `Shows one message, wherever it is; a topic is
needed for ids that don't say where.

  rmq get ID [options]

  -t, --topic TOPIC  The topic that it is in;
                     needed for message ids
      --json         JSON
`,
  );
});

test("on a narrow terminal, descriptions go below their options", () => {
  const below = /^ {2}-t, --topic TOPIC\n {6}The topic that it is in; needed\n {6}for message ids$/m;
  assert.match(fitHelp(HELP, 40), below);
});

test("every help text fits the terminal, and 110 columns where there is none", async () => {
  const lines = [
    "--help",
    "namesrv",
    "broker",
    "standalone",
    "store",
    "store dump",
    "admin",
    "admin updateTopic",
  ];
  for (const line of [...lines, "topic", "topic update", "top", "message send", "offset reset"]) {
    for (const columns of [undefined, 72]) {
      let out = "";
      const terminal = columns === undefined ? undefined : { columns, rows: 24, hasColours: false };
      const print = (text: string) => void (out += text);
      const surroundings = {
        print,
        complain: assert.fail,
        terminal,
        stopRequested: new Promise<void>(() => {}),
      };
      assert.equal(await run([...line.split(" "), "--help"], surroundings), 0);
      const long = out.split("\n").filter((one) => one.length > (columns ?? 110) && one.trim().includes(" "));
      assert.deepEqual(long, [], line);
    }
  }
});
