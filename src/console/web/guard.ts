// SPDX-License-Identifier: Apache-2.0
import type { MiddlewareHandler } from "hono";
import type { Site } from "./site.ts";

const HEADERS = {
  "content-security-policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; " +
    "connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'",
  "x-content-type-options": "nosniff",
  "referrer-policy": "same-origin",
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "cache-control": "no-store",
};

/** Rejects requests that other sites cause, and confines our pages to our own files. */
export function guard(site: Site): MiddlewareHandler {
  return async (context, next) => {
    const { req } = context;
    const origin = site.originFor(req.header("host") ?? "");
    // Another site may link to a page, but not start searches and streams in the background.
    const isEmbedded = req.header("sec-fetch-site")?.endsWith("-site") &&
      req.header("sec-fetch-dest") !== "document";
    if (origin === undefined) {
      context.res = context.text(
        "Unknown Host. Open the console at its own address, or set consoleUrl.",
        421,
      );
    } else if (
      isEmbedded || req.method !== "GET" && req.method !== "HEAD" && req.header("origin") !== origin
    ) {
      context.res = context.text(
        "The request comes from another origin. A proxy must pass on the Host header.",
        403,
      );
    } else await next();
    for (const [name, value] of Object.entries(HEADERS)) {
      if (!context.res.headers.has(name)) context.res.headers.set(name, value);
    }
  };
}
