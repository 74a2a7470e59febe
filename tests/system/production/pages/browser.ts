// SPDX-License-Identifier: Apache-2.0
/** The console of the first name server, as a trial's user sees it. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { request } from "node:https";
import { setTimeout } from "node:timers/promises";
import { type Page, Visitor } from "../../../unit/console/scene.ts";
import type { Account, Production } from "../../../harness/production.ts";
import { eventually } from "../../../harness/until.ts";
import { TEMPORARY, type Trial } from "../trial.ts";

const RELOAD_MS = 1000;

/** `fetch` takes no authority in a way that both runtimes share. */
function fetchTrusting(ca: Buffer) {
  return async (url: string, { method, headers, body }: RequestInit): Promise<Response> => {
    const type = body ? { "content-type": "application/x-www-form-urlencoded" } : {};
    const sent = request(url, { method, headers: { ...headers as object, ...type }, ca }).end(
      body?.toString(),
    );
    const [response] = await once(sent, "response");
    const bytes = Buffer.concat(await Array.fromAsync(response));
    const fields = Object.entries(response.headers).map(([name, value]) => [name, String(value)]);
    return new Response(bytes.length === 0 ? null : bytes, { status: response.statusCode, headers: fields });
  };
}

export async function logIn(production: Production, { credentials }: Account): Promise<Visitor> {
  const visitor = new Visitor(production.consoleUrl, fetchTrusting(readFileSync(production.caFile)));
  // The console started before the brokers, one of which checks the password.
  await eventually(async () => (await visitor.logIn(credentials)).status === 303);
  return visitor;
}

const visitors = new WeakMap<Account, Promise<Visitor>>();

export function visitorOf({ shop, account }: Trial): Promise<Visitor> {
  if (!visitors.has(account)) visitors.set(account, logIn(shop.production, account));
  return visitors.get(account)!;
}

/** Waits for a page with this text. No page shows the bank to the team. */
export async function sees(t: Trial, path: string, pattern: RegExp): Promise<Page> {
  const visitor = await visitorOf(t);
  if (t.expectsRefusal) t.refused((await visitor.get(path)).text);
  const page = await visitor.sees(path, pattern);
  assert.equal(page.status, 200, page.text);
  if (t.isTeam) assert.doesNotMatch(page.text, /bank-/);
  return page;
}

/** Like `sees`, for a page about the whole cluster, which must name a stopped set. */
export function seesAll(t: Trial, path: string, pattern: RegExp): Promise<Page> {
  const gap = "broker-b (offline|could not be asked|are missing or old)|broker set broker-b";
  return sees(t, path, new RegExp(`^(?${t.isStopped ? "=" : "!"}.*(${gap})).*(${pattern.source})`));
}

/** Makes a change that needs only broker-a or the name servers. @param typed the name that confirms it */
export async function changeOne(t: Trial, path: string, form = {}, typed = ""): Promise<Page> {
  const result = await submit(t, path, form, typed);
  assert.match(result.html, /<h1>Done<\/h1>/, result.text);
  return result;
}

/** Makes a change of the whole cluster, whose result must name a set that it has missed. */
export async function changeAll(t: Trial, path: string, form = {}, typed = ""): Promise<Page> {
  if (!t.isStopped) return await changeOne(t, path, form, typed);
  const result = await submit(t, path, form, typed);
  assert.match(result.text, /Partly done.*broker-b offline, so it misses this change/);
  return result;
}

/** Submits a form. @returns the preview, or the form with an error */
export async function previewOf(t: Trial, path: string, form: Record<string, string>): Promise<Page> {
  const visitor = await visitorOf(t);
  // The console learns of a new topic or group in its next round.
  if (path.includes(TEMPORARY)) await t.giveWay();
  await eventually(async () =>
    (await visitor.get(path)).status !== 404 || await setTimeout(RELOAD_MS, false)
  );
  const preview = await visitor.post(path, form);
  if (t.expectsRefusal && preview.status !== 200) t.refused(preview.text);
  return preview;
}

async function submit(t: Trial, path: string, form: Record<string, string>, typed: string): Promise<Page> {
  const result = await (await visitorOf(t)).confirm(path, await previewOf(t, path, form), typed);
  if (t.expectsRefusal) t.refused(result.text);
  return result;
}
