// SPDX-License-Identifier: Apache-2.0
/** Copies of the work tree, one per lane, in which sources are replaced for a while. */
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";

export class TreeCopies {
  /** The tree as it was at the start, so that it may be edited during a run. */
  readonly original: string;
  readonly #free: string[] = [];

  constructor(root: string) {
    this.original = copyTree(root);
  }

  read(file: string): string {
    return readFileSync(join(this.original, file), "utf8");
  }

  /** Calls `use` with a copy in which these files have these texts. */
  async with<T>(texts: Record<string, string>, use: (copy: string) => Promise<T>): Promise<T> {
    const copy = this.#free.pop() ?? copyTree(this.original);
    for (const [file, text] of Object.entries(texts)) writeFileSync(join(copy, file), text);
    const result = await use(copy);
    for (const file of Object.keys(texts)) writeFileSync(join(copy, file), this.read(file));
    this.#free.push(copy);
    return result;
  }
}

function copyTree(root: string): string {
  const copy = mkdtempSync(join(tmpdir(), "rmq-mutants-"));
  process.on("exit", () => rmSync(copy, { recursive: true, force: true }));
  for (const name of readdirSync(root)) {
    if (["node_modules", ".git"].includes(name)) symlinkSync(join(root, name), join(copy, name));
    else if (!["dist", "data"].includes(name)) {
      cpSync(join(root, name), join(copy, name), { recursive: true });
    }
  }
  return copy;
}
