// SPDX-License-Identifier: Apache-2.0
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { noReleasedExecutable, notAllInterop, notLongRun, testUnless } from "../../../harness/skips.ts";
import { apacheMissing } from "../../../harness/processes/apache.ts";
import { runToEnd } from "../../../harness/processes/child.ts";
import { installNode } from "../../../interop/grpc/driver.ts";
import { networkMissing } from "../network.ts";
import { isOnPath } from "../server.ts";
import { RUNTIME } from "../../../harness/runtime.ts";

const absent = ["etcd", "ssh", "sshd", "systemctl", "unshare", "setpriv", "flock"].find((program) =>
  !isOnPath(program)
);
const missing = absent === undefined ? networkMissing() : `${absent} is not installed`;

const notLong = notLongRun ?? (isOnPath("sudo") ? undefined : "sudo is not installed");
const noS3 = !isOnPath("weed") && "weed is not installed";
const noJava = notLong ?? await apacheMissing("4.9.7") ?? await apacheMissing("5.5.0");

function runScript(path: string, ...args: string[]): Promise<void> {
  const [program, ...first] = RUNTIME;
  return runToEnd(program, [...first, fileURLToPath(new URL(path, import.meta.url)), ...args], {
    name: path,
  });
}

async function runScenario(form: string): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), "rmq-executable-"));
  try {
    const executable = process.env.RMQ_EXECUTABLE || join(directory, "rmq");
    if (!process.env.RMQ_EXECUTABLE) await runScript("../../../../build.ts", "--out", executable);
    await runScript("scenario.ts", executable, form);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

testUnless(notAllInterop, missing)(
  "empty machines become a cluster, which is changed under load, lost, and restored onto others",
  { timeout: 900_000 },
  () => runScenario("short"),
);

testUnless(notLong, noS3, missing)(
  "a cluster lives through years of changes, mistakes and losses, and misses no acknowledged message",
  { timeout: 3_600_000 },
  () => runScenario("years"),
);

testUnless(noJava, missing)(
  "a single set is restarted and upgraded without a failed send of a stock client",
  { timeout: 1_800_000 },
  () => installNode().then(() => runScenario("stock")),
);

testUnless(notLong, noReleasedExecutable, missing)(
  "a cluster that the release has deployed is taken over and upgraded",
  { timeout: 900_000 },
  () => runScenario("released"),
);

testUnless(notLong, missing)(
  "a DLedger group moves, and the member with the imported store becomes the first master",
  { timeout: 600_000 },
  () => runScenario("import"),
);

testUnless(notLong, missing)(
  "a classic master without a store starts after its slave, and takes that one's log",
  { timeout: 600_000 },
  () => runScenario("pair"),
);

for (const form of ["compose", "kubernetes"]) {
  testUnless(notLongRun, missing)(
    `the command lines of the ${form} file survive the loss of a machine`,
    { timeout: 600_000 },
    () => runScript("containers.ts", form),
  );
}

const noKubernetes = ["kube-apiserver", "kube-controller-manager", "kubectl"].find((one) => !isOnPath(one));

testUnless(notLongRun, noKubernetes && `${noKubernetes} is not installed`, missing)(
  "Kubernetes evicts one member at a time, and no send fails",
  { timeout: 1_200_000 },
  () => runScript("evictions.ts"),
);
