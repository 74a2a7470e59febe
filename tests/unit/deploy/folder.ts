// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseDocument } from "yaml";
import { parseProperties } from "../../../src/config/properties_file.ts";
import { Rmq } from "../cli/admin/rmq.ts";

/** The folder of a cluster named prod, in a home directory of its own. */
export class Folder {
  readonly home = mkdtempSync(join(tmpdir(), "rmq-deployment-"));
  readonly path = join(this.home, "my 'clusters' $HOME 集群", "prod");

  run(...args: string[]) {
    return new Rmq("").run(args, { environment: { HOME: this.home } });
  }

  async ok(...args: string[]): Promise<string> {
    const { status, out, err } = await this.run(...args);
    assert.deepEqual([status, err], [0, ""], `rmq ${args.join(" ")}\n${out}${err}`);
    return out;
  }

  init(...options: string[]): Promise<string> {
    return this.ok("cluster", "init", this.path, ...options);
  }

  /** @returns the error */
  async initFails(...options: string[]): Promise<string> {
    const { status, err } = await this.run("cluster", "init", this.path, ...options);
    assert.equal(status, 1);
    return err;
  }

  read(path: string): string {
    return readFileSync(join(this.path, path), "utf8");
  }

  settings(host: string, server: string): Record<string, string> {
    const properties = parseProperties(this.read(`hosts/${host}/config/${server}.properties`));
    return Object.fromEntries(properties.map(({ key, value }) => [key, value]));
  }

  /** Changes or deletes a value in the description. */
  edit(key: string, value: unknown): void {
    const document = parseDocument(this.read("cluster.yml"));
    if (value === undefined) document.deleteIn(key.split("."));
    else document.setIn(key.split("."), value);
    writeFileSync(join(this.path, "cluster.yml"), document.toString());
  }

  files(): Map<string, string> {
    const paths = readdirSync(this.path, { recursive: true, encoding: "utf8" }).sort();
    const files = paths.filter((path) => statSync(join(this.path, path)).isFile());
    return new Map(files.map((path) => [path, this.read(path)]));
  }

  /** The files, other than the description, that `change` alters, adds or deletes. */
  async changedBy(change: () => Promise<unknown>): Promise<string[]> {
    const before = this.files();
    await change();
    const after = this.files();
    return [...new Set([...before.keys(), ...after.keys()])]
      .filter((path) => path !== "cluster.yml" && before.get(path) !== after.get(path));
  }
}

export function inFolder(run: (folder: Folder) => Promise<void>): () => Promise<void> {
  return async () => {
    const folder = new Folder();
    await run(folder).finally(() => rmSync(folder.home, { recursive: true, force: true }));
  };
}
