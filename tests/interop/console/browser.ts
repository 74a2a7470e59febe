// SPDX-License-Identifier: Apache-2.0
/** Drives the system's Chromium. One browser serves all tests of a file. */
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { delimiter, join } from "node:path";
import process from "node:process";
import type { Browser, Page } from "playwright-core";

const PATIENCE_MS = 60_000;

export const chromiumPath = (process.env.PATH ?? "").split(delimiter).map((folder) =>
  join(folder, "chromium")
).find((path) => existsSync(path));

let browser: Promise<Browser> | undefined;

export async function closeBrowser(): Promise<void> {
  await (await browser)?.close();
}

/** Fails if a script throws, the policy blocks something, or a request goes to another host. */
export async function withPage(
  url: string,
  use: (page: Page) => Promise<void>,
  expectedError?: RegExp,
): Promise<void> {
  const { chromium } = await import("playwright-core");
  browser ??= chromium.launch({ executablePath: chromiumPath!, args: ["--disable-gpu", "--disable-quic"] });
  const page = await (await browser).newPage({
    baseURL: url,
    locale: "en",
    reducedMotion: "reduce",
    viewport: { width: 1440, height: 900 },
  });
  const problems: string[] = [];
  page.setDefaultTimeout(PATIENCE_MS);
  page.on("pageerror", ({ message }) => problems.push(message));
  page.on(
    "console",
    (line) => line.type() === "error" && !expectedError?.test(line.text()) && problems.push(line.text()),
  );
  page.on("request", (request) => request.url().startsWith(`${url}/`) || problems.push(request.url()));
  try {
    await use(page);
    assert.deepEqual(problems, []);
  } finally {
    await page.close();
  }
}

/** What is wider than the window, and what axe-core finds: wide and light, then narrow and dark. */
export async function flawsOf(page: Page): Promise<string[]> {
  const flaws: string[] = [];
  const session = await page.context().newCDPSession(page);
  const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
  await session.send("Runtime.evaluate", { expression: axe });
  for (const [width, colorScheme] of [[1440, "light"], [390, "dark"]] as const) {
    await page.setViewportSize({ width, height: 900 });
    await page.emulateMedia({ colorScheme });
    const found = await page.evaluate<string[]>(`axe.run({ preload: false, resultTypes: ["violations"] })
      .then(({ violations }) => violations.map(({ id, nodes }) => id + " " + nodes[0].html))`);
    if (await page.evaluate("document.documentElement.scrollWidth > innerWidth")) found.push("too wide");
    flaws.push(...found.map((flaw) => `${page.url()} at ${width}: ${flaw}`));
  }
  await session.detach();
  return flaws;
}
