// SPDX-License-Identifier: Apache-2.0
/**
 * `scenario.ts EXECUTABLE FORM` lives a cluster's life on machines with systemd. An application sends all the
 * time, and after each chapter the cluster must have every message that it has acknowledged.
 */
import process from "node:process";
import { fileURLToPath } from "node:url";
import { exitOnSignals, Network } from "../network.ts";
import * as changes from "./changes.ts";
import { exchangeOverGrpc, withStockClients } from "./clients.ts";
import * as firstDays from "./first_days.ts";
import { Life } from "./life.ts";
import * as losses from "./losses.ts";

const MACHINE_COUNT = 11;

const FORMS: Record<string, readonly ((life: Life) => Promise<void>)[]> = {
  short: [firstDays.describe, firstDays.deploy, changes.changeSetting, losses.loseSite, changes.destroy],
  years: [
    firstDays.describe,
    firstDays.deployWhatDoesNotServe,
    firstDays.deploy,
    changes.changeSetting,
    changes.makeMistakes,
    changes.renewCertificates,
    changes.upgrade,
    changes.stopMasterBySystemd,
    losses.loseDataDisk,
    losses.changeWhileHostIsDown,
    losses.replaceLostHost,
    changes.growAndShrink,
    changes.rotateSecrets,
    changes.loseFolder,
    losses.replaceRunningHost,
    losses.loseTwoHosts,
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
  released: [firstDays.deployWithRelease],
  import: [firstDays.importDLedgerMember],
  pair: [firstDays.pairWithStoreOnSlave],
};

exitOnSignals();
const [executable, form] = process.argv.slice(2);
const network = await Network.enter(fileURLToPath(import.meta.url), MACHINE_COUNT);
const life = new Life(executable, network.hosts);
for (const chapter of FORMS[form]) {
  console.log(`== ${chapter.name}`);
  await chapter(life);
  if (life.ledger.acknowledged.length > 0 && chapter !== changes.destroy) await life.missesNothing();
}
process.exit(0);
