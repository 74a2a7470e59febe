// SPDX-License-Identifier: Apache-2.0
import { readFileSync } from "node:fs";

/** The whole programs on a page of the manual. */
export function programsOn(page: string): string[] {
  const text = readFileSync(new URL(`../../../docs/${page}`, import.meta.url), "utf8");
  return [...text.matchAll(/^```[jt]s\n(.*?)^```/gms)].map(([, program]) => program);
}

/** The programs that teach the TypeScript client. */
export function clientPrograms(): string[] {
  return ["start/first-message.md", "develop/consuming.md", "develop/typescript.md"].flatMap(programsOn);
}
