// SPDX-License-Identifier: Apache-2.0
import { Agent, get, type IncomingMessage } from "node:http";
import * as https from "node:https";

const MAX_REDIRECTS = 5;

/**
 * Gets up to `maxLength` characters of a page. Unlike `fetch` it ignores `http_proxy`, as Java does.
 * @throws Error if the status is not 200
 */
export async function directGet(url: URL, maxLength: number, signal: AbortSignal): Promise<string> {
  for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
    const response = await request(url, signal);
    const { statusCode, headers: { location } } = response;
    if (statusCode === 200) return await textOf(response, maxLength);
    response.destroy();
    if (location === undefined) throw new Error(`HTTP status ${statusCode}`);
    url = new URL(location, url);
  }
  throw new Error(`more than ${MAX_REDIRECTS} redirects`);
}

function request(url: URL, signal: AbortSignal): Promise<IncomingMessage> {
  const client = url.protocol === "https:" ? https : { Agent, get };
  // The global agent may take a proxy from the environment.
  return new Promise((resolve, reject) =>
    client.get(url, { agent: new client.Agent(), signal }, resolve).on("error", reject)
  );
}

async function textOf(response: IncomingMessage, maxLength: number): Promise<string> {
  let text = "";
  for await (const chunk of response.setEncoding("utf8")) {
    text += chunk;
    if (text.length >= maxLength) break;
  }
  return text.slice(0, maxLength);
}
