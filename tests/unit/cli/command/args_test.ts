// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { describeOptions, parseOptions } from "../../../../src/cli/command/args.ts";
import { UsageError } from "../../../../src/base/usage_error.ts";

const options = {
  configFile: { short: "c", value: "FILE", help: "A file" },
  set: { value: "KEY=VALUE", multiple: true, help: "A key" },
  print: { short: "p", help: "Print\nall of it" },
  important: { short: "m", help: "Print some" },
} as const;

test("options may be long or short, with = or without, and in groups", () => {
  const expected = { configFile: "a.conf", set: ["a=1", "b=2"], print: true, important: true };
  assert.deepEqual(parseOptions(options, ["-c", "a.conf", "--set", "a=1", "--set=b=2", "-pm"]), expected);
  assert.deepEqual(
    parseOptions(options, ["-ca.conf", "--set", "a=1", "-m", "--set", "b=2", "--print"]),
    expected,
  );
});

test("omitted options are undefined, empty or false", () => {
  assert.deepEqual(parseOptions(options, []), {
    configFile: undefined,
    set: [],
    print: false,
    important: false,
  });
});

test("the last of a repeated option counts", () => {
  assert.equal(parseOptions(options, ["-c", "a", "--configFile", "b"]).configFile, "b");
});

test("invalid arguments give clear errors", () => {
  const wrong: [string[], string][] = [
    [["--colour"], "unknown option --colour."],
    [["--pint"], "unknown option --pint; did you mean --print?"],
    [["-x"], "unknown option -x."],
    [["--toString"], "unknown option --toString."],
    [["-c"], "-c needs a value: FILE."],
    [["--set"], "--set needs a value: KEY=VALUE."],
    [["-c", "-p"], "-c needs a value: FILE."],
    [["--print=yes"], "--print takes no value."],
    [["start"], 'unexpected argument "start".'],
    [["--", "start"], 'unexpected argument "start".'],
  ];
  for (const [args, message] of wrong) {
    assert.throws(() => parseOptions(options, args), (error: Error) => {
      assert.ok(error instanceof UsageError);
      assert.equal(error.message, message);
      return true;
    });
  }
});

test("a value may be a negative number", () => {
  assert.equal(parseOptions(options, ["-c", "-1", "-p"]).configFile, "-1");
});

test("a value may begin with a dash after =", () => {
  assert.equal(parseOptions(options, ["--configFile=-p"]).configFile, "-p");
});

test("describeOptions() lines up the help", () => {
  assert.equal(
    describeOptions(options),
    `  -c, --configFile FILE  A file
      --set KEY=VALUE    A key
  -p, --print            Print
                         all of it
  -m, --important        Print some
`,
  );
});
