// SPDX-License-Identifier: Apache-2.0
/** Links between the pages of this repository resolve, and the two READMEs stay in step. */
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("../", import.meta.url));
const docs = readdirSync(join(root, "docs")).map((name) => `docs/${name}`);
const readmes = ["README.md", "README.zh-CN.md"];
const pages = [...readmes, "ARCHITECTURE.md", "CONTRIBUTING.md", "examples/README.md", ...docs];

/** The anchors that GitHub generates from a page's headings. */
function anchorsOf(page: string): Set<string> {
  const headings = readFileSync(page, "utf8").matchAll(/^#+ (.*)$/gm);
  return new Set([...headings].map(([, text]) => {
    return text.toLowerCase().replace(/[^\p{L}\p{N}_ -]/gu, "").replaceAll(" ", "-");
  }));
}

test("every link points to an existing file and heading", () => {
  const dead: string[] = [];
  for (const page of pages) {
    for (const [, link] of readFileSync(join(root, page), "utf8").matchAll(/\]\(([^)\s]+)\)/g)) {
      if (/^https?:/.test(link)) continue;
      const [path, anchor] = link.split("#");
      const target = path === "" ? join(root, page) : join(root, dirname(page), path);
      const leads = existsSync(target) && (anchor === undefined || anchorsOf(target).has(anchor));
      if (!leads) dead.push(`${page}: ${link}`);
    }
  }
  assert.deepEqual(dead, []);
});

for (const name of readmes) {
  test(`${name} links to every page under docs/`, () => {
    const readme = readFileSync(join(root, name), "utf8");
    assert.deepEqual(docs.filter((page) => !readme.includes(`](${page})`)), []);
  });
}

test("both READMEs show the same commands and figures", () => {
  const [english, chinese] = readmes.map((name) => {
    const readme = readFileSync(join(root, name), "utf8");
    return {
      commands: readme.match(/^(npx|dist\/rmq) [^#\n]*/gm),
      figures: readme.match(/(\| \d[^|\n]*)+\|$/gm),
    };
  });
  assert.ok(english.commands !== null && english.figures !== null);
  assert.deepEqual(chinese, english);
});
