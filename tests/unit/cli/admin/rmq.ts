// SPDX-License-Identifier: Apache-2.0
/** Runs admin commands in this process. */
import assert from "node:assert/strict";
import { findCommand } from "../../../../src/cli/admin/mqadmin/mqadmin.ts";
import type { Surroundings } from "../../../../src/cli/command/command.ts";
import { run } from "../../../../src/cli/run.ts";
import { NameServerApi } from "../../../../src/requests/name_server_api.ts";
import { DataVersion } from "../../../../src/protocol/bodies/data_version.ts";
import { EMPTY_REGISTRATION } from "../../../../src/protocol/bodies/register_broker.ts";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";

export interface Outcome {
  readonly status: number;
  readonly out: string;
  readonly err: string;
}

// deno-lint-ignore no-explicit-any
type Parsed = any;

/** Command lines for one cluster. */
export class Rmq {
  readonly nameServers: string;
  readonly #options: readonly string[];

  /** @param options added to every command line */
  constructor(nameServers: string, options: readonly string[] = []) {
    this.#options = options;
    this.nameServers = nameServers;
  }

  /** `surroundings` can add a terminal, prompt answers or standard input. */
  async run(args: readonly string[], surroundings: Partial<Surroundings> = {}): Promise<Outcome> {
    let [out, err] = ["", ""];
    const status = await run([...args, ...this.#options], {
      print: (text) => void (out += text),
      complain: (text) => void (err += text),
      stopRequested: new Promise(() => {}),
      environment: { NAMESRV_ADDR: this.nameServers },
      ...surroundings,
    });
    return { status, out, err };
  }

  /** The output of a command that must succeed. */
  async ok(...args: string[]): Promise<string> {
    const { status, out, err } = await this.run(args);
    assert.deepEqual([status, err], [0, ""], `rmq ${args.join(" ")}\n${out}`);
    return out;
  }

  /** The rows of a table without its heading, each as its words. */
  async rows(...args: string[]): Promise<string[][]> {
    return (await this.ok(...args)).trimEnd().split("\n").slice(1).map((line) => line.trim().split(/\s+/));
  }

  /** The error output of a command that must fail. */
  async fails(...args: string[]): Promise<string> {
    const { status, out, err } = await this.run(args);
    assert.deepEqual([status, out], [1, ""], `rmq ${args.join(" ")}\n${out}${err}`);
    return err;
  }

  /** The parsed --json output, which may contain only documented keys. */
  async json(...args: string[]): Promise<Parsed> {
    const parsed = JSON.parse(await this.ok(...args, "--json"));
    await assertDocumented(args, parsed);
    return parsed;
  }

  /** Like `json`, for JSON Lines. */
  async jsonLines(...args: string[]): Promise<Parsed[]> {
    const lines = (await this.ok(...args, "--json")).trimEnd().split("\n").filter((line) => line !== "");
    const documents = lines.map((line) => JSON.parse(line));
    for (const one of documents) await assertDocumented(args, one);
    return documents;
  }
}

/** Objects whose keys are data, or are documented once for all commands. */
const OPEN = new Set([
  "failures",
  "attributes",
  "addresses",
  "properties",
  "config",
  "runtime",
  "table",
  "values",
  "options",
]);

export async function assertDocumented(args: readonly string[], parsed: Parsed): Promise<void> {
  const command = await findCommand(args.slice(0, 3).join(" ")) ??
    await findCommand(args.slice(0, 2).join(" "));
  const unknown = [...keysOf(parsed)].filter((key) => !command.json!.includes(`"${key}"`));
  assert.deepEqual(unknown, [], `undocumented keys of rmq ${args.slice(0, 2).join(" ")}`);
}

function* keysOf(value: Parsed): Generator<string> {
  if (Array.isArray(value)) { for (const item of value) yield* keysOf(item); }
  else if (value !== null && typeof value === "object") {
    for (const [key, item] of Object.entries(value)) {
      yield key;
      if (!OPEN.has(key)) yield* keysOf(item);
    }
  }
}

/** A terminal of some size. */
export function terminal(columns: number, hasColours = false) {
  return { terminal: { columns, rows: 24, hasColours } };
}

/** Registers a fake broker. @returns a function that disconnects it */
export async function register(nameServer: string, brokerName: string, brokerId: number, address: string) {
  const client = new RemotingClient();
  await NameServerApi.at(client, nameServer).registerBroker(
    {
      brokerName,
      brokerAddr: address,
      clusterName: "DefaultCluster",
      haServerAddr: "127.0.0.1:10",
      brokerId,
      heartbeatTimeoutMillis: undefined,
      enableActingMaster: undefined,
      __ZONE_NAME: undefined,
    },
    {
      ...EMPTY_REGISTRATION,
      dataVersion: DataVersion.initial(Date.now()),
      topicConfigTable: new Map(["ghost", "other"].map((name) => [name, topicConfig(name)])),
    },
  );
  return () => client.close();
}
