// SPDX-License-Identifier: Apache-2.0
/** Holds the import rules of ARCHITECTURE.md. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join, normalize, relative } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

const SRC = fileURLToPath(new URL("../../src", import.meta.url));

/** Besides itself and `base`. */
const MAY_IMPORT: Record<string, readonly string[]> = {
  main: ["cli"],
  testing: ["cli/server", "client", "config", "remoting"],
  cli: [
    "access",
    "amqp",
    "catalog",
    "console",
    "grpc",
    "proxy",
    "mqtt",
    "config",
    "namesrv",
    "deploy",
    "broker",
    "store",
    "mirror",
    "admin",
    "client",
    "requests",
    "remoting",
    "protocol",
  ],
  amqp: ["broker/operations.ts", "access", "requests", "remoting", "protocol"],
  console: ["access", "admin", "client", "requests", "protocol"],
  proxy: [
    "grpc",
    "broker/operations.ts",
    "broker/call.ts",
    "broker/filter/subscription.ts",
    "broker/access.ts",
    "broker/clients/heartbeat.ts",
    "broker/metrics",
    "access",
    "requests",
    "remoting",
    "protocol",
  ],
  grpc: [
    "requests",
    "broker/operations.ts",
    "broker/call.ts",
    "access",
    "broker/schedule/recall_handle.ts",
    "broker/pop/readable_part.ts",
    "remoting",
    "protocol",
  ],
  broker: [
    "catalog",
    "access",
    "requests",
    "remoting",
    "store",
    "protocol",
  ],
  mqtt: [
    "broker/operations.ts",
    "broker/call.ts",
    "broker/state/private_queue.ts",
    "store/record_draft.ts",
    "store/types.ts",
    "access",
    "remoting",
    "protocol",
  ],
  catalog: ["access", "requests", "remoting", "protocol"],
  namesrv: ["catalog", "controller", "access", "remoting", "protocol"],
  controller: ["remoting", "protocol"],
  access: ["remoting", "protocol"],
  deploy: [
    "admin",
    "catalog",
    "access",
    "config",
    "controller/etcd/gateway.ts",
    "store/checkpoint/store_contents.ts",
    "requests",
    "remoting",
    "protocol",
  ],
  mirror: ["admin", "requests", "remoting", "protocol"],
  admin: ["catalog/questions.ts", "catalog/sealed.ts", "client", "requests", "remoting", "protocol"],
  client: ["requests", "remoting", "protocol"],
  requests: ["remoting", "protocol"],
  remoting: ["protocol"],
  store: ["protocol/message"],
  config: [],
  protocol: [],
  base: [],
};

/** Inside the large folders, files and folders import only from later lines. */
const ORDER: Record<string, readonly string[]> = {
  store: [
    "message_store.ts",
    "store_reads.ts closing.ts",
    "store_parts.ts",
    "own_holders.ts",
    "opening.ts tier_choice.ts compaction backup",
    "background_rounds.ts store_options.ts",
    "tiers retention recovery repair cleaning inspect",
    "checkpoint read",
    "log",
    "dispatch",
    "queues index timer",
    "files record_draft.ts",
    "types.ts",
  ],
  broker: [
    "broker.ts",
    "open_parts.ts",
    "replication/controlled moved_messages.ts",
    "handler_table.ts servers.ts access.ts replication/acting_master",
    "operations.ts admin_effects.ts forbidden_retries.ts forbidden_letters.ts",
    "parts.ts",
    "health repair",
    "replication/classic metrics",
    "diagnostics",
    "lite jms quotas copies catalog mirror",
    "pop",
    "send",
    "replication/tables replication/slave_requests.ts transactions pull dedup",
    "clients offsets",
    "retention",
    "groups schedule admin",
    "topics registration filter stats",
    "state",
    "durability unsupported_requests.ts call.ts queue_records.ts",
    "context.ts replication/log_shipping",
  ],
  cli: ["run.ts", "server", "admin", "process store", "command"],
};

/** All folders may import the types of these files. */
const SETTINGS = /^config\/(broker|name_server|proxy)_settings\.ts$/;

function sourceFiles(): string[] {
  return readdirSync(SRC, { recursive: true, encoding: "utf8" }).filter((path) => /\.tsx?$/.test(path));
}

interface Import {
  readonly from: string;
  readonly to: string;
  readonly isType: boolean;
}

/** Every import of one source file by another, paths relative to `src/`. */
function imports(): Import[] {
  return sourceFiles().flatMap((from) => {
    const text = readFileSync(join(SRC, from), "utf8");
    const found = text.matchAll(/(?:import|export)[^"';]*from\s+"(\.[^"]+)"|import\("(\.[^"]+)"\)/g);
    return Array.from(found, ([statement, specifier, dynamic]) => ({
      from,
      to: relative(SRC, normalize(join(SRC, dirname(from), specifier ?? dynamic))),
      isType: /^import type\b/.test(statement),
    }));
  });
}

/** `broker` for `broker/pop/hold.ts`, `main` for `main.ts`. */
function folderOf(path: string): string {
  return path.split("/")[0].replace(/\.ts$/, "");
}

/** The entry of ORDER that holds the file, and its line there. */
function placeOf(path: string): { part: string; line: number } {
  const folder = folderOf(path);
  for (const [line, parts] of ORDER[folder].entries()) {
    const part = parts.split(" ").find((part) => `${path}/`.startsWith(`${folder}/${part}/`));
    if (part !== undefined) return { part, line };
  }
  assert.fail(`${path} has no place in ORDER`);
}

test("folders import only what ARCHITECTURE.md allows", () => {
  const wrong = imports().filter(({ from, to, isType }) => {
    const folder = folderOf(from);
    const isAllowed = [folder, "base", ...MAY_IMPORT[folder]].some((allowed) =>
      to === allowed || to.startsWith(`${allowed}/`)
    );
    return !isAllowed && !(isType && SETTINGS.test(to));
  });
  assert.deepEqual(wrong.map(({ from, to }) => `${from} → ${to}`), []);
});

test("inside the large folders imports go one way", () => {
  const wrong = imports().filter(({ from, to }) => {
    const folder = folderOf(from);
    if (folderOf(to) !== folder || !(folder in ORDER)) return false;
    const importer = placeOf(from);
    const imported = placeOf(to);
    return importer.part !== imported.part && imported.line <= importer.line;
  });
  assert.deepEqual(wrong.map(({ from, to }) => `${from} → ${to}`), []);
});

test("no file imports itself through other files, not even for types", () => {
  const importsOf = Map.groupBy(imports(), ({ from }) => from);
  const cycles: string[] = [];
  const visited = new Set<string>();
  const visit = (file: string, path: readonly string[]) => {
    if (path.includes(file)) cycles.push([...path.slice(path.indexOf(file)), file].join(" → "));
    if (visited.has(file)) return;
    visited.add(file);
    for (const { to } of importsOf.get(file) ?? []) visit(to, [...path, file]);
  };
  for (const file of importsOf.keys()) visit(file, []);
  assert.deepEqual(cycles, []);
});

test("only the runtime folder uses what one runtime has and the other lacks", () => {
  const wrong = sourceFiles().filter((path) =>
    !path.startsWith("base/runtime") &&
    /\b(Deno|Bun)\.|from "bun:|from "jsr:/.test(readFileSync(join(SRC, path), "utf8"))
  );
  assert.deepEqual(wrong, []);
});

test("every source file says its licence in the first line", () => {
  const wrong = sourceFiles().filter((path) =>
    !readFileSync(join(SRC, path), "utf8").startsWith("// SPDX-License-Identifier: Apache-2.0\n")
  );
  assert.deepEqual(wrong, []);
});

test("tests get fast-check only with its seed fixed", () => {
  const tests = fileURLToPath(new URL("..", import.meta.url));
  const importers = readdirSync(tests, { recursive: true, encoding: "utf8" }).filter((path) =>
    path.endsWith(".ts") && /from "fast-check"[;]/.test(readFileSync(join(tests, path), "utf8"))
  );
  assert.deepEqual(importers, ["harness/fast_check.ts"]);
});
