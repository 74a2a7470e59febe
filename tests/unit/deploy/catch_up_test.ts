// SPDX-License-Identifier: Apache-2.0
/** `rmq cluster catch-up`, which a host runs at boot. */
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { PasswordCipher } from "../../../src/access/users/password_cipher.ts";
import { Cluster } from "../../../src/admin/cluster.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { RemotingIoError } from "../../../src/remoting/errors.ts";
import { type Folder, inFolder } from "./folder.ts";
import { replace } from "./world.ts";

const CREDENTIALS = 'innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"secret"}';
const NAME_SERVERS = "a:9876;b:9876;c:9876";
const BROKER = { "broker-a.properties": `namesrvAddr=${NAME_SERVERS}\n${CREDENTIALS}` };

/** @param revisionAt that of the bundle at a name server; undefined if it has none. Throws if it is down. */
async function catchUp(
  folder: Folder,
  files: Record<string, string>,
  revisionAt: (host: string) => number | undefined,
) {
  mkdirSync(folder.path, { recursive: true });
  for (const [name, text] of Object.entries({ "server.key": "key", ...files })) {
    writeFileSync(join(folder.path, name), text);
  }
  const closed: Cluster[] = [];
  const undos = [
    replace(RemotingClient, "request", async (address: string) => {
      const revision = revisionAt(address.split(":")[0]);
      if (revision === undefined) return { code: ResponseCode.QUERY_NOT_FOUND, remark: null };
      const value = new PasswordCipher(["key"]).encrypt(JSON.stringify({ revision, files: {} }));
      return { code: ResponseCode.SUCCESS, fields: { value } };
    }),
    replace(Cluster, "close", function (this: Cluster) {
      closed.push(this);
    }),
  ];
  const outcome = await folder.run("cluster", "catch-up", folder.path, "c").finally(() =>
    undos.forEach((undo) => undo())
  );
  return { ...outcome, closed };
}

function down(host: string): never {
  throw new RemotingIoError(`${host} is down`);
}

test(
  "the latest bundle of any name server counts, and one that is down does not matter",
  inFolder(async (folder) => {
    const { out, closed } = await catchUp(folder, BROKER, (host) => ({ a: 4, b: 5 })[host] ?? down(host));
    assert.equal(out, "Took the files of revision 5.\n");
    const { credentials, tls } = closed[0].producerOptions;
    assert.deepEqual([credentials, tls!.verifiesHostname], [
      { accessKey: "inner", secretKey: "secret" },
      true,
    ]);
    assert.equal(
      (await catchUp(folder, BROKER, (host) => host === "b" ? undefined : down(host))).out,
      "Nothing was missed.\n",
    );
  }),
);

test(
  "a host with only a name server asks those of its console",
  inFolder(async (folder) => {
    const files = {
      "deployed.txt": "",
      "namesrv.properties": `consoleNamesrvAddr=${NAME_SERVERS}\n${CREDENTIALS}`,
    };
    assert.equal((await catchUp(folder, files, () => 2)).out, "Took the files of revision 2.\n");
  }),
);

test(
  "a configuration without name servers or without credentials is refused",
  inFolder(async (folder) => {
    for (const text of [CREDENTIALS, `namesrvAddr=${NAME_SERVERS}`]) {
      assert.match(
        (await catchUp(folder, { "broker-a.properties": text }, down)).err,
        /has no configuration/,
      );
    }
  }),
);

test(
  "after three rounds without an answer, the host goes on booting",
  inFolder(async (folder) => {
    const asked: string[] = [];
    const { status, err } = await catchUp(folder, BROKER, (host) => (asked.push(host), down(host)));
    assert.deepEqual([status, asked.join("")], [1, "abcabcabc"]);
    assert.match(err, /no name server answers: a is down.*; b is down.*; c is down/);
  }),
);
