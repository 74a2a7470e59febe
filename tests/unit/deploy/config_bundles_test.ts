// SPDX-License-Identifier: Apache-2.0
/** What a host takes of the deployments that it has missed. */
import assert from "node:assert/strict";
import { cpSync, existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { describedIn } from "../../../src/deploy/deployment.ts";
import { generate } from "../../../src/deploy/generate.ts";
import { sealedBundle, takeBundle } from "../../../src/deploy/config_bundles.ts";
import { type Folder, inFolder } from "./folder.ts";

/** The configuration directory of the host c, at revision 3. */
async function hostOf(folder: Folder) {
  await folder.init("--hosts", "a,b,c");
  const directory = join(folder.home, "host");
  cpSync(join(folder.path, "hosts/c/config"), directory, { recursive: true });
  const revision = { number: 3, digest: "", time: "", hosts: [], description: "" };
  writeFileSync(join(directory, "deployed.json"), JSON.stringify(revision));
  const read = (name: string) => readFileSync(join(directory, name), "utf8");
  return { directory, hours: () => /fileReservedTime=(\d+)/.exec(read("broker-a.properties"))![1], read };
}

async function bundleWith(folder: Folder, hours: number, revision: number, host = "c"): Promise<string> {
  folder.edit("brokerSettings.fileReservedTime", hours);
  return sealedBundle(await generate(describedIn(folder.path).site), host, revision);
}

test(
  "a host takes the latest bundle once, and none that is older than its files",
  inFolder(async (folder) => {
    const { directory, hours } = await hostOf(folder);
    const bundles = [await bundleWith(folder, 100, 4), await bundleWith(folder, 200, 5)];
    assert.equal(takeBundle(directory, []), undefined);
    assert.equal(takeBundle(directory, [await bundleWith(folder, 1, 3)]), undefined);
    assert.equal(hours(), "72");
    assert.equal(takeBundle(directory, bundles), 5);
    assert.equal(takeBundle(directory, bundles), undefined);
    assert.equal(takeBundle(directory, [bundles[0]]), undefined);
    assert.equal(hours(), "200");
  }),
);

test(
  "a bundle shows no secret, and only its own host takes it",
  inFolder(async (folder) => {
    const { directory, hours } = await hostOf(folder);
    const [own, other] = [await bundleWith(folder, 100, 4), await bundleWith(folder, 100, 4, "b")];
    assert.ok(!atob(own).includes(folder.read("secrets/inner.secret").trim()));
    for (const wrong of [other, own.slice(0, -8), "text"]) {
      assert.throws(() => takeBundle(directory, [wrong]), /another key/);
    }
    assert.equal(hours(), "72");
  }),
);

test(
  "a bundle adds no server, and leaves the commitments to a deployment",
  inFolder(async (folder) => {
    const { directory, read } = await hostOf(folder);
    const commitments = read("deployed.txt");
    await folder.init("--brokers-per-host", "2");
    rmSync(join(directory, "ca.pem"));
    assert.equal(takeBundle(directory, [await bundleWith(folder, 100, 4)]), 4);
    assert.equal(read("ca.pem"), folder.read("ca.pem"));
    assert.equal(read("deployed.txt"), commitments);
    assert.ok(!existsSync(join(directory, "broker-b.properties")));
  }),
);
