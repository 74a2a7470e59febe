// SPDX-License-Identifier: Apache-2.0
/** How commands reach hosts. A script in place of `ssh` runs them on this machine. */
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { onEach, sh, Ssh, UnreachableError } from "../../../src/deploy/ssh.ts";

const PROGRAMS = {
  ssh: `cd "\${0%/*}"; echo "$@" >arguments
while [ "$1" != -- ]; do shift; done
case $2 in
  down) printf 'no route\\r\\n' >&2; exit 255;;
  mute) exit 0;;
  brief) echo locked; exit 0;;
  *) exec sh -c "$3";;
esac`,
  sudo: 'shift; exec "$@"',
};

function withSsh(
  name: string,
  run: (ssh: Ssh, directory: string, stop: AbortController) => Promise<void>,
  given = {},
) {
  test(name, async () => {
    const directory = mkdtempSync(join(tmpdir(), "rmq-ssh-"));
    for (const [program, script] of Object.entries(PROGRAMS)) {
      writeFileSync(join(directory, program), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    }
    const environment = { PATH: `${directory}:/usr/bin:/bin` };
    const stop = new AbortController();
    const ssh = new Ssh({ ...given, environment }, 60_000, stop.signal);
    await run(ssh, directory, stop).finally(() => rmSync(directory, { recursive: true, force: true }));
  });
}

withSsh(
  "a script gets its words unchanged, and none of them is on a command line",
  async (ssh, directory) => {
    const words = ["it's secret", "$HOME `id` *", ""];
    assert.equal(
      await ssh.run("a", [sh`printf '<%s>' ${words} ${"last"}`, "cat"]),
      "<it's secret><$HOME `id` *><><last>",
    );
    const used = readFileSync(join(directory, "arguments"), "utf8");
    assert.match(used, /^-T -o BatchMode=yes -o ConnectTimeout=15 -o ServerAliveInterval=10 -- a sh -c /);
    assert.doesNotMatch(used, /secret/);
  },
);

withSsh("the operator's user and configuration are passed on", async (ssh, directory) => {
  await ssh.run("a", []);
  assert.match(readFileSync(join(directory, "arguments"), "utf8"), /=10 -l ubuntu -F my\.conf -- a /);
}, { user: "ubuntu", config: "my.conf" });

withSsh(
  "a script ends at its first failure, which differs from a host that is down",
  async (ssh, directory) => {
    await assert.rejects(ssh.run("a", ["(exit 3)", ": >reached"]), {
      name: "Error",
      message: "a: a command ended with status 3",
    });
    assert.ok(!existsSync(join(directory, "reached")));
    const lastLines = Array.from({ length: 20 }, (_, at) => at + 11).join("\n  ");
    await assert.rejects(ssh.run("a", ["seq 30 >&2", "false"]), { message: `a: ${lastLines}` });
    await assert.rejects(
      ssh.run("down", []),
      new UnreachableError("down: no route\n  `ssh down true` must work without a question."),
    );
  },
);

withSsh("a step that hangs ends with its time, or when the command is stopped", async (ssh, _, stop) => {
  await assert.rejects(ssh.run("a", ["exec sleep 30"], 20), /a: a step did not end within 0\.02 s/);
  const hanging = ssh.run("a", ["exec sleep 30"], Infinity);
  stop.abort(new Error("interrupted"));
  await assert.rejects(hanging, /interrupted/);
  await assert.rejects(ssh.run("a", []), /interrupted/);
});

withSsh("a file is uploaded from this machine or from another host", async (ssh, directory) => {
  const [file, first, second] = ["file", "first", "second"].map((name) => join(directory, name));
  const bytes = Uint8Array.from({ length: 200_000 }, (_, at) => at);
  writeFileSync(file, bytes);
  await ssh.upload("a", { file }, first);
  await ssh.upload("b", { file: "first", host: "a" }, second);
  assert.deepEqual(new Uint8Array(readFileSync(second)), bytes);
  await assert.rejects(ssh.upload("a", { file: `${file}.missing` }, first), /ENOENT/);
});

withSsh(
  "a lock names its owner to others, and reports its loss but not its release",
  async (ssh, directory) => {
    const lock = (host: string, owner: string, onLost = () => assert.fail("lost")) =>
      ssh.lock(host, join(directory, "lock"), owner, onLost);
    const release = await lock("a", "first");
    await assert.rejects(lock("a", "second"), /another command is changing this cluster: first/);
    await release();
    await (await lock("a", "second"))();
    await assert.rejects(lock("mute", "third"), /can't be locked/);
    await assert.rejects(lock("down", "third"), UnreachableError);
    const lost = Promise.withResolvers<never>();
    await lock("brief", "third", lost.resolve as () => never);
    await lost.promise;
  },
);

test("work on several hosts reports each different problem once", async () => {
  const run = async (host: string) =>
    host.length === 1 ? host.toUpperCase() : Promise.reject(new Error(host));
  assert.deepEqual(await onEach(["a", "b"], run), ["A", "B"]);
  await assert.rejects(onEach(["a", "full", "down", "full"], run), { message: "full\ndown" });
});

withSsh(
  "a finished step stops listening for Ctrl-C, and only the output of the lock counts as having it",
  async (ssh, directory, stop) => {
    await ssh.run("a", ["true"]);
    assert.equal(getEventListeners(stop.signal, "abort").length, 0);
    for (const answer of ["echo locked >&2", "echo unlocked", "echo locked out"]) {
      writeFileSync(join(directory, "ssh"), `#!/bin/sh\n${answer}\n`);
      await assert.rejects(ssh.lock("a", "lock", "owner", () => assert.fail("lost")), /can't be locked/);
    }
  },
);
