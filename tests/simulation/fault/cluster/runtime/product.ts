// SPDX-License-Identifier: Apache-2.0
/** Prepares the few modules of the product that assume one process and a real disk. */
import { Buffer } from "node:buffer";
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { runAmqpWorker } from "../../../../../src/amqp/worker.ts";
import type { Clock } from "../../../../../src/base/loop/clock.ts";
import { systemClock } from "../../../../../src/base/loop/system_clock.ts";
import { urgentTasks } from "../../../../../src/base/loop/urgent_tasks.ts";
import { DirectoryObjects } from "../../../../../src/base/objects/directory.ts";
import { type ByteRange, MissingObjectError } from "../../../../../src/base/objects/object_store.ts";
import { loadBacklogSetter } from "../../../../../src/base/runtime/backlog.ts";
import { diskFiles } from "../../../../../src/store/files/disk_files.ts";
import type { Files } from "../../../../../src/store/files/files.ts";
import { makeDurableDirectory } from "../../../../../src/store/files/make_directory.ts";
import { BUCKET } from "./network.ts";
import { running, sleep } from "./process.ts";
import { Worker } from "./threads.ts";

const SOURCE = new URL("../../../../../src/", import.meta.url);
/** The code that simulated processes may load on first use. */
const LOADS_LATE =
  /^(access|admin|amqp|base|broker|grpc|mirror|mqtt|proxy|store|cli\/(run|server\/(amqp|grpc|mqtt)|admin\/(?!cluster\/|probe)))/;

export async function prepareProduct(): Promise<void> {
  await loadLateModules();
  await loadBacklogSetter();
  // The system clock shares one timer among all its periodic tasks.
  systemClock.every = ((periodMs, callback) => running().every(periodMs, callback)) satisfies Clock["every"];
  confineUrgentTasks();
  Worker.main = runAmqpWorker;
  Object.assign(DirectoryObjects.prototype, objectsInMemory);
  for (const [name, member] of Object.entries(diskFiles)) {
    if (typeof member !== "function") continue;
    const onSimulatedDisk = (...values: unknown[]) =>
      Reflect.get(running().files!, name).apply(running().files, values);
    Reflect.set(diskFiles, name, onSimulatedDisk);
  }
}

/** Other processes would otherwise send the heartbeats of a member that is frozen or dead, even in a later run. */
function confineUrgentTasks(): void {
  const { add } = urgentTasks;
  urgentTasks.add = (task) => {
    const owner = running();
    const timer = add(() => {
      if (owner.isDead) timer.cancel();
      else if (running() === owner) task();
    });
    return timer;
  };
}

/** Loading takes real time, whereas the import of a loaded module ends within the turn. */
async function loadLateModules(): Promise<void> {
  const paths = readdirSync(SOURCE, { recursive: true, encoding: "utf8" })
    .filter((path) => path.endsWith(".ts") && LOADS_LATE.test(path));
  for (const path of paths.sort()) {
    const url = new URL(path, SOURCE);
    for (const [, name] of readFileSync(url, "utf8").matchAll(/\bimport\("(\.[^"]+)"\)/g)) {
      await import(new URL(name, url).href);
    }
  }
}

async function filesOf({ name }: DirectoryObjects): Promise<Files> {
  const { files, network, random } = running();
  if (!name.startsWith(BUCKET)) return files!;
  await sleep(random.between(1, 30));
  if (network.isBucketAway) throw new Error(`${name} can't be reached`);
  return network.bucket;
}

/** Keeps a directory of objects, such as `retained/`, on a simulated disk. */
const objectsInMemory = {
  async put(this: DirectoryObjects, key: string, content: Uint8Array): Promise<void> {
    const path = join(this.name, key);
    const files = await filesOf(this);
    makeDurableDirectory(files, dirname(path));
    files.replace(path, content);
  },
  async get(this: DirectoryObjects, key: string, range?: ByteRange): Promise<Buffer> {
    const path = join(this.name, key);
    const files = await filesOf(this);
    if (files.stat(path) === undefined) throw new MissingObjectError(`${path} does not exist`);
    const content = files.read(path);
    return Buffer.from(range ? content.subarray(range.position, range.position + range.bytes) : content);
  },
  async list(this: DirectoryObjects, folder: string, namePrefix = ""): Promise<string[]> {
    const files = await filesOf(this);
    const directory = join(this.name, folder);
    return files.list(directory).filter((name) =>
      name.startsWith(namePrefix) && !name.endsWith(".tmp") &&
      files.stat(join(directory, name))!.kind === "file"
    );
  },
  async remove(this: DirectoryObjects, key: string): Promise<void> {
    (await filesOf(this)).remove(join(this.name, key));
  },
};
