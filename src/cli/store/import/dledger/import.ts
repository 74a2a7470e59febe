// SPDX-License-Identifier: Apache-2.0
/** `rmq store import` for the stores of DLedger members. They are only read. */
import { readFileSync } from "node:fs";
import { join, relative, resolve, sep } from "node:path";
import { UsageError } from "../../../../base/usage_error.ts";
import { loadBrokerConfiguration } from "../../../../config/broker_config.ts";
import { splitPaths } from "../../../../config/keys/store_files.ts";
import { parseProperties, textOfBytes } from "../../../../config/properties_file.ts";
import { dledgerPeersOf } from "../../../../config/set_checks.ts";
import { sourceOfPairs } from "../../../../config/sources.ts";
import type { Files } from "../../../../store/files/files.ts";
import { diskReader } from "../../../../store/inspect/reader.ts";
import type { Surroundings } from "../../../command/command.ts";
import { confirm } from "../../../command/confirm.ts";
import { convert, requireTarget } from "./convert.ts";
import { type DledgerMember, openMember, openTables } from "./member.ts";
import { describe, factsOf } from "./report.ts";
import { surveyMembers } from "./survey.ts";

export interface DLedgerImport {
  readonly files: Files;
  readonly sources: readonly string[];
  readonly given: {
    readonly configFile: string | undefined;
    readonly to: string | undefined;
    readonly "tables-from": string | undefined;
    readonly "dledger-log": string | undefined;
    readonly commitlog: string | undefined;
    readonly "dry-run": boolean;
    readonly yes: boolean;
  };
  /** @returns false to cancel */
  onProgress(what: string, doneBytes: number, totalBytes: number): Promise<boolean>;
}

const WITHOUT_DLEDGER = ["enableDLegerCommitLog=false", "brokerRole=ASYNC_MASTER", "brokerId=0"];

export async function importDLedger(options: DLedgerImport, surroundings: Surroundings) {
  const { files, sources, given } = options;
  const { configFile: file } = given;
  if (file === undefined) throw new UsageError("give the configuration of a member with --configFile.");
  const target = given.to === undefined ? undefined : resolve(given.to);
  if (target === undefined && !given["dry-run"]) {
    throw new UsageError("a DLedger store is converted into a new directory; name it with --to.");
  }
  if (sources.length > 1 && (given.commitlog ?? given["dledger-log"]) !== undefined) {
    throw new UsageError(
      "--commitlog and --dledger-log name the directories of one member; give only that one.",
    );
  }
  const tablesSource = given["tables-from"] && resolve(given["tables-from"]);
  if (target !== undefined) requireTarget(files, target, tablesSource ? [...sources, tablesSource] : sources);
  const { settings } =
    loadBrokerConfiguration({ file, overriding: [sourceOfPairs("import", WITHOUT_DLEDGER)] }).configuration;
  const keys = new Map(
    parseProperties(textOfBytes(readFileSync(file))).map(({ key, value }) => [key, value]),
  );
  const reader = diskReader();
  const open = (directory: string) => {
    const placeOf = (key: string, option: "commitlog" | "dledger-log") => {
      if (given[option] !== undefined) return splitPaths(given[option]);
      const paths = splitPaths(keys.get(key) ?? "");
      if (paths.length === 0) return undefined;
      return paths.map((path) => inMember(path, settings.storeDirectory, directory, option));
    };
    return openMember(files, reader, directory, {
      ordinary: placeOf("storePathCommitLog", "commitlog"),
      entries: placeOf("storePathDLedgerCommitLog", "dledger-log"),
    });
  };
  const onProgress = async (what: string, doneBytes: number, totalBytes: number) => {
    if (!await options.onProgress(what, doneBytes, totalBytes)) {
      throw new Error("stopped; the DLedger stores are unchanged. Repeat the command to go on.");
    }
  };
  try {
    const members: DledgerMember[] = [];
    for (const directory of new Set(sources)) members.push(await open(directory));
    const tablesFrom = tablesSource ? await openTables(files, reader, tablesSource) : undefined;
    const context = { files, reader, settings, onProgress };
    const survey = await surveyMembers(context, members, tablesFrom);
    const found = factsOf(survey, dledgerPeersOf(keys.get("dLegerPeers")).length);
    surroundings.print(describe(found));
    if (given["dry-run"]) return { dledger: found, importedTo: null };
    await confirm(surroundings, given.yes, `Import into ${target}`);
    await convert(context, survey, target!);
    surroundings.print(
      `Imported into ${target}. Start its broker before the other members, which begin with empty stores.\n` +
        "See docs/from-apache/dledger.md.\n",
    );
    return { dledger: found, importedTo: target };
  } finally {
    reader.close();
  }
}

/** A configured path, for a member whose store may be elsewhere than the configuration says. */
function inMember(path: string, configuredStore: string, store: string, option: string): string {
  if (resolve(path).startsWith(configuredStore + sep)) return join(store, relative(configuredStore, path));
  if (store === configuredStore) return path;
  throw new Error(
    `the configuration has the log of ${configuredStore} in ${path}. Name that of ${store} with --${option}.`,
  );
}
