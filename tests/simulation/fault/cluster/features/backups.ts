// SPDX-License-Identifier: Apache-2.0
/** A running broker is backed up, loses its disk some seconds later, and is restored. */
import { Buffer } from "node:buffer";
import { MissingObjectError, type ObjectStore } from "../../../../../src/base/objects/object_store.ts";
import { saveStore } from "../../../../../src/store/backup/backup.ts";
import type { Manifest } from "../../../../../src/store/backup/manifest.ts";
import { Repository } from "../../../../../src/store/backup/repository.ts";
import {
  beginRestore,
  finishRestore,
  restoreFiles,
  restoreLog,
} from "../../../../../src/store/backup/restore.ts";
import { makeDurableDirectory } from "../../../../../src/store/files/make_directory.ts";
import { memoryReader, STORE } from "../../../../harness/memory_broker.ts";
import type { MemoryFiles } from "../../../../harness/memory_files.ts";
import { type Feature, pick } from "../feature.ts";
import { mayBeOn, type Message, waits } from "../model/message.ts";
import { sleep } from "../runtime/process.ts";
import type { World } from "../world.ts";
import { ANY_GROUP } from "./groups.ts";

const PLACES = { directory: STORE, logDirectories: [`${STORE}/commitlog`], onProgress: () => {} };

export const backups: Feature = {
  name: "backups",
  chance: 0.3,
  needs: ANY_GROUP,
  // The other members of a set, and the MQTT servers of other masters, would keep what the restored one lacks.
  excludes: ["controlled sets", "slaves", "mqtt"],
  act(world, random) {
    const { model, groups } = world;
    const machine = pick(random, world.servers.brokers);
    world.operator.begin(async () => {
      const repository = new Repository(objectsInMap());
      const backupMs = world.scheduler.wallMs;
      world.tell(`${machine.name} is backed up`);
      const manifest = await onDisk(world, machine.files, (files) => backUp(files, repository));
      if (manifest === undefined) return world.tell("  fails");
      await sleep(random.between(1, 8000));

      const files = machine.newDisk();
      if (!await onDisk(world, files, () => restore(files, repository, manifest))) {
        return model.fail("stuck", "a restore fails");
      }
      world.tell(`${machine.name} loses its disk and is restored, while all consumers are stopped`);
      for (const group of groups) group.kill();
      machine.process?.kill();
      machine.files.kill();
      machine.files = files;
      excuseRestore(world, machine.set, backupMs);
      for (const group of groups) group.start();
      if (world.has("catalog")) await recoverCatalog(world, machine.set);
    });
  },
};

/** A set loses what came after the start of its backup, and repeats what it has. */
function excuseRestore({ model, groups, outages }: World, set: string, backupMs: number): void {
  const decision = "restore";
  const isOfSet = (message: Message) => mayBeOn(message, set);
  const erased = new Set(
    model.messages.filter((one) => isOfSet(one) && (one.acknowledgedMs ?? Infinity) >= backupMs),
  );
  for (const message of erased) message.isErased = true;
  model.excuse({ allows: "loss", decision, covers: (message) => erased.has(message) });
  model.excuse({ allows: "repeat", decision, covers: isOfSet });
  // A mirror's target keeps the first copy of a message that the set stores again.
  model.excuse({
    allows: "duplicate",
    decision,
    covers: (one) => waits(one) || one.isSentRepeatedly === true,
  });
  model.erasedDeadLetters(isOfSet);
  // If another set did not take a failed message back, a consumer that pulls may have sent its retry to this one.
  for (const { name, failedPulls } of groups) {
    const ids = new Set(failedPulls);
    model.excuse({
      allows: "loss",
      decision,
      readers: [name],
      covers: ({ id, place }) => ids.has(id) && place?.broker !== set,
    });
  }
  outages.strike();
}

/** The last step of restoring the catalog's home, as in the manual. */
async function recoverCatalog({ operator, servers }: World, restored: string): Promise<void> {
  const [home, other = home] = servers.sets;
  if (restored === home) await operator.insist(`catalog adopt --from ${other} --yes`);
}

/** Runs a tool in a process of its own. @returns undefined if it fails, or the disk's broker dies */
function onDisk<T>(
  world: World,
  files: MemoryFiles,
  tool: (files: MemoryFiles) => Promise<T>,
): Promise<T | undefined> {
  return new Promise((resolve) => {
    let result: T | undefined;
    const process = world.spawn("backup", async () => {
      result = await tool(files).catch((error) => void world.tell(`  ${error.message}`));
      process.kill();
    }, files);
    process.onDeath = () => world.operator.process.post(() => resolve(result));
    // A process notices that its disk is gone at its next event.
    process.every(1000, () => {});
  });
}

async function backUp(files: MemoryFiles, repository: Repository): Promise<Manifest> {
  // The lock by which a backup sees that the broker runs is not simulated.
  const options = { ...PLACES, reader: memoryReader(files), repository, isForced: false, isOffline: true };
  return (await saveStore(options)).manifest;
}

async function restore(files: MemoryFiles, repository: Repository, manifest: Manifest): Promise<boolean> {
  const options = { ...PLACES, repository };
  makeDurableDirectory(files, STORE);
  beginRestore(options, manifest.id);
  const log = await restoreLog(options, manifest);
  await restoreFiles(options, manifest.files, STORE);
  await finishRestore(options, manifest, log);
  return true;
}

function objectsInMap(): ObjectStore {
  const objects = new Map<string, Buffer>();
  return {
    name: "backups",
    put: async (key, content) => void objects.set(key, Buffer.from(content)),
    get: async (key) => objects.get(key) ?? Promise.reject(new MissingObjectError(key)),
    list: async (folder) =>
      [...objects.keys()].filter((key) => key.startsWith(`${folder}/`)).map((key) =>
        key.slice(folder.length + 1)
      ),
    remove: async (key) => void objects.delete(key),
    interrupt() {},
    close() {},
  };
}
