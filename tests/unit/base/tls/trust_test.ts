// SPDX-License-Identifier: Apache-2.0
/** Trust files without a root. They are checked in a program of their own, so that Node.js can run it too. */
import assert from "node:assert/strict";
import { execFile, spawnSync } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { findBun } from "../../../../packaging/tools.ts";
import {
  Authority,
  type Issued,
  opensslMissing,
  opensslTest,
  withAuthority,
} from "../../../harness/certificates.ts";
import { testUnless } from "../../../harness/skips.ts";
import { type Trial, verdictsOn } from "./trust_trials.ts";

const noNode = spawnSync("node", ["--version"]).status !== 0 && "Node.js is not installed";

function trialsOf(root: Authority): Trial[] {
  const { directory } = root;
  const [issuing, other] = ["issuing", "other"].map((name) => new Authority(directory, name, root));
  const alone = ({ certPath, keyPath }: Issued): Issued => {
    writeFileSync(`${certPath}.alone`, String(new X509Certificate(readFileSync(certPath))));
    return { certPath: `${certPath}.alone`, keyPath };
  };
  const leaf = issuing.issue("leaf");
  const pinned = alone(leaf).certPath;
  const expired = issuing.issueByRequest("expired", { days: -1 });
  const child = new Authority(directory, "child", { ...leaf, directory } as never);
  appendFileSync(child.certPath, readFileSync(leaf.certPath));
  const rows: [string, string, Issued, boolean][] = [
    ["the issuing authority", issuing.certPath, leaf, true],
    ["the issuing authority, which is not sent", issuing.certPath, alone(leaf), true],
    ["a pinned certificate", pinned, leaf, true],
    ["a pinned certificate, sent alone", pinned, alone(leaf), true],
    ["another authority of the same root", other.certPath, leaf, false],
    ["a sibling of the pinned certificate", pinned, issuing.issue("sibling"), false],
    ["a certificate that the pinned one has signed", pinned, {
      certPath: child.certPath,
      keyPath: child.keyPath,
    }, false],
    ["an expired certificate of the issuing authority", issuing.certPath, expired, false],
    ["an expired pinned certificate", expired.certPath, expired, false],
  ];
  return rows.map(([name, trustCertPath, peer, isTrusted]) => ({ name, trustCertPath, peer, isTrusted }));
}

const expected = (trials: Trial[]) => trials.map(({ name, isTrusted }) => [name, isTrusted, isTrusted]);

opensslTest(
  "an issuing authority or a pinned certificate is enough, for servers and clients",
  () =>
    withAuthority(async (root) => {
      const trials = trialsOf(root);
      assert.deepEqual(await verdictsOn(trials), expected(trials));
    }),
);

testUnless(opensslMissing, noNode)(
  "Node.js trusts the same certificates",
  { timeout: 120_000 },
  () =>
    withAuthority(async (root) => {
      const trials = trialsOf(root);
      const run = promisify(execFile);
      const [bun, ...first] = findBun();
      const source = fileURLToPath(new URL("trust_trials.ts", import.meta.url));
      const bundle = join(root.directory, "trials.mjs");
      await run(bun, [...first, "build", "--target=node", `--outfile=${bundle}`, source]);
      const program = `import { verdictsOn } from ${JSON.stringify(bundle)};
      console.log(JSON.stringify(await verdictsOn(${JSON.stringify(trials)})));`;
      const { stdout } = await run("node", ["--input-type=module", "-e", program]);
      assert.deepEqual(JSON.parse(stdout), expected(trials));
    }),
);
