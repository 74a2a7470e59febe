// SPDX-License-Identifier: Apache-2.0
/** Links to the manual resolve, the index lists every page, and translations stay in step. */
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("../../", import.meta.url));
const read = (path: string) => readFileSync(join(root, path), "utf8");

/** The files below a folder, as paths from the root of the repository. */
function filesIn(folder: string): string[] {
  return readdirSync(join(root, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = `${folder}/${entry.name}`;
    return entry.isDirectory() ? filesIn(path) : [path];
  });
}

const INDEX = "docs/README.md";
const docs = filesIn("docs").filter((path) => path.endsWith(".md"));
const readmes = ["README.md", "README.zh-CN.md"];
const pages = [...readmes, "ARCHITECTURE.md", "CONTRIBUTING.md", "examples/README.md", ...docs];

const CODE_BLOCK = /^```.*\n([^]*?)^```$/gm;
const proseOf = (page: string) => read(page).replace(CODE_BLOCK, "");

function anchorOf(heading: string): string {
  return heading.toLowerCase().replace(/[^\p{L}\p{N}_ -]/gu, "").replaceAll(" ", "-");
}

/** The anchors that GitHub generates from a page's headings. */
function anchorsOf(page: string): string[] {
  return [...proseOf(page).matchAll(/^#+ (.*)$/gm)].map(([, heading]) => anchorOf(heading));
}

function exists(path: string, anchor: string | undefined): boolean {
  return existsSync(join(root, path)) && (anchor === undefined || anchorsOf(path).includes(anchor));
}

/** A page's links into the repository, with paths from its root. */
function linksOf(page: string): { link: string; path: string; anchor: string | undefined }[] {
  const links = [...proseOf(page).matchAll(/\]\(([^)\s]+)\)/g)].map(([, link]) => link);
  return links.filter((link) => !/^https?:/.test(link)).map((link) => {
    const [path, anchor] = link.split("#");
    return { link, path: path === "" ? page : join(dirname(page), path), anchor };
  });
}

test("every link points to an existing file and heading", () => {
  const dead = pages.flatMap((page) =>
    linksOf(page).filter(({ path, anchor }) => !exists(path, anchor)).map(({ link }) => `${page}: ${link}`)
  );
  assert.deepEqual(dead, []);
});

/** Matches `docs/a/b.md`, `docs/a/b.md#a-heading` and `docs/a/b.md, "A heading"`. */
const MENTION = /(?<![\w/])(docs\/[\w./-]+\.md)(?:#([\w-]+)|(?:, \\?"| \((?=[A-Z]))([^"\\)\n]+))?/g;

test("every page and heading that a message, the console or a configuration file names exists", () => {
  const files = [...["src", "conf", "examples"].flatMap(filesIn), "deno.json", ...docs];
  const mentions = files.flatMap((file) =>
    [...read(file).matchAll(MENTION)].map(([text, path, anchor, heading]) => ({
      place: `${file}: ${text}`,
      resolves: exists(path, heading === undefined ? anchor : anchorOf(heading)),
    }))
  );
  assert.ok(mentions.length > 30, `only ${mentions.length} mentions found`);
  assert.deepEqual(mentions.filter(({ resolves }) => !resolves).map(({ place }) => place), []);
});

test("the index links to every page", () => {
  const listed = new Set([INDEX, ...linksOf(INDEX).map(({ path }) => path)]);
  assert.deepEqual(docs.filter((page) => !listed.has(page)), []);
});

for (const readme of readmes) {
  test(`${readme} links to the index`, () => {
    assert.ok(linksOf(readme).some(({ path }) => path === INDEX));
  });
}

/** The lines of a page's code blocks, without comments. Diagrams (`text`) are translated, so they are left out. */
function codeOf(page: string): string[] {
  return [...read(page).matchAll(CODE_BLOCK)].filter(([block]) => !block.startsWith("```text"))
    .flatMap(([, code]) => code.split("\n"))
    .map((line) => line.replace(/(^|\s+)(#|\/\/) .*/, ""))
    .filter((line) => line !== "");
}

for (const translation of pages.filter((page) => page.endsWith(".zh-CN.md"))) {
  test(`${translation} shows the same code as the English page`, () => {
    assert.deepEqual(codeOf(translation), codeOf(translation.replace(".zh-CN", "")));
  });
}

test("both READMEs show the same figures", () => {
  const [english, chinese] = readmes.map((name) => read(name).match(/(\| \d[^|\n]*)+\|$/gm));
  assert.ok(english !== null);
  assert.deepEqual(chinese, english);
});
