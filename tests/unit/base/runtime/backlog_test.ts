// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { createServer } from "node:net";
import { listenOn } from "../../../../src/base/net/hosts.ts";
import { testUnless } from "../../../harness/skips.ts";

const test = testUnless(spawnSync("ss", ["-V"]).status !== 0 && "ss is not installed");

test("a port has a backlog of 4096", async () => {
  const server = createServer();
  await listenOn(server, { host: "127.0.0.1", port: 0 });
  try {
    const [, , backlog] = execFileSync("ss", ["-ltnH", `sport = :${server.address().port}`], {
      encoding: "utf8",
    }).split(/\s+/);
    assert.equal(
      Number(backlog),
      Math.min(4096, Number(readFileSync("/proc/sys/net/core/somaxconn", "utf8"))),
    );
  } finally {
    server.close();
  }
});
