// SPDX-License-Identifier: Apache-2.0
/**
 * `scenario.ts EXECUTABLE FORM` lives a cluster's life on machines with systemd. An application sends all the
 * time, and after each chapter the cluster must have every message that it has acknowledged. In place of FORM,
 * the names of chapters of `years` run those on a new cluster.
 */
import process from "node:process";
import { fileURLToPath } from "node:url";
import { exitOnSignals, Network } from "../network.ts";
import { isOnPath } from "../server.ts";
import * as changes from "./changes.ts";
import { exchangeOverGrpc, withStockClients } from "./clients.ts";
import * as firstDays from "./first_days.ts";
import { Life } from "./life.ts";
import * as losses from "./losses.ts";
import { OPERATOR } from "./machines.ts";
import { mirrorAnotherCluster } from "./mirror.ts";

const MACHINE_COUNT = 11;

const FORMS: Record<string, readonly ((life: Life) => Promise<void>)[]> = {
  short: [firstDays.describe, firstDays.deploy, changes.changeSetting, losses.loseSite, changes.destroy],
  years: [
    firstDays.describe,
    firstDays.deployWhatDoesNotServe,
    firstDays.deploy,
    changes.askEtcdAsStranger,
    changes.changeSetting,
    changes.makeMistakes,
    changes.renewCertificates,
    changes.upgrade,
    changes.stopMasterBySystemd,
    changes.moveBackupsToS3,
    losses.bootWithoutLastMaster,
    losses.blockReplicationPort,
    losses.loseEtcd,
    losses.loseDataDisk,
    losses.changeWhileHostIsDown,
    losses.replaceLostHost,
    changes.growAndShrink,
    changes.moveCatalog,
    mirrorAnotherCluster,
    changes.rotateSecrets,
    changes.loseFolder,
    losses.replaceRunningHost,
    losses.loseTwoHosts,
    changes.addSet,
    losses.loseSite,
    changes.destroy,
  ],
  stock: [
    firstDays.describe,
    firstDays.deploy,
    withStockClients(changes.restart),
    withStockClients(changes.upgrade),
    exchangeOverGrpc,
  ],
  released: [firstDays.deployWithRelease, changes.adoptCatalog],
  import: [firstDays.importDLedgerMember],
  pair: [firstDays.pairWithStoreOnSlave],
};

function chapterOf(name: string) {
  const chapter = FORMS.years.find((one) => one.name === name);
  if (chapter === undefined) throw new Error(`${name} is neither a form nor a chapter.`);
  return chapter;
}

exitOnSignals();
const [executable, ...names] = process.argv.slice(2);
const chapters = FORMS[names[0]] ?? [firstDays.describe, firstDays.deploy, ...names.map(chapterOf)];
const network = await Network.enter(fileURLToPath(import.meta.url), MACHINE_COUNT);
const life = new Life(executable, network.hosts);
// The short form runs beside other tests, on a machine without sudo.
if (names[0] === "short") life.ledger.waitsForMaster = true;
else if (isOnPath("sudo")) life.sshUser = OPERATOR;
for (const chapter of chapters) {
  console.log(`== ${chapter.name}`);
  await chapter(life);
  if (life.ledger.acknowledged.length > 0 && chapter !== changes.destroy) await life.missesNothing();
}
for (const stop of life.stopsAtEnd) await stop();
process.exit(0);
