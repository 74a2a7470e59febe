// SPDX-License-Identifier: Apache-2.0
/** Writes docs/reference/typescript-api.md from the declarations of what the client exports. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { writeDeclarations } from "./declarations.ts";
import { root } from "./tools.ts";

export const API_PAGE = join(root, "docs/reference/typescript-api.md");

const HEAD = `# TypeScript API

Everything that the package \`rmq\` exports, generated from its types by \`deno task docs\`. [The guide](../develop/typescript.md) shows how to use it. Producers and consumers also have \`on(event, listener)\` and \`off\` for the [events](#clientevents).
`;
const EXPORT = /^export (?:type )?\{([^}]*)\} from "(.*)\.js";$/gm;

/** @param types the folder that `writeDeclarations` has filled */
export function apiReference(types: string): string {
  const read = (module: string) => readFileSync(join(types, "client", `${module}.d.ts`), "utf8");
  const sections = [...read("mod").matchAll(EXPORT)].flatMap(([, names, module]) =>
    names.split(",").map((specifier) => {
      const [name, alias] = specifier.trim().replace(/^type /, "").split(" as ");
      if (alias !== undefined) return `## ${alias}\n\nAnother name for \`${name}\`.\n`;
      return `## ${name}\n\n\`\`\`\`ts\n${declarationOf(name, read(module))}\n\`\`\`\`\n`;
    })
  );
  return [HEAD, ...sections].join("\n");
}

function declarationOf(name: string, file: string): string {
  const comment = String.raw`(?:^/\*\*(?:(?!\*/)[^])*\*/\n)?`;
  const block = String.raw`(?:declare )?(?:class|interface) ${name}\b[^]*?^\}`;
  const found = new RegExp(`${comment}^export (?:${block}|type ${name}\\b.*;$)`, "m").exec(file);
  if (found === null) throw new Error(`the declaration of ${name} was not found`);
  return found[0].replace(/^export (declare )?/m, "").replace(/^ +#private;\n/m, "").replaceAll("    ", "  ")
    .replace(/(\?: .*) \| undefined;$/gm, "$1;");
}

if (import.meta.main) {
  const directory = mkdtempSync(join(tmpdir(), "rmq-types-"));
  try {
    writeDeclarations(["src/client/mod.ts"], join(directory, "types"));
    writeFileSync(API_PAGE, apiReference(join(directory, "types")));
  } finally {
    rmSync(directory, { recursive: true });
  }
}
