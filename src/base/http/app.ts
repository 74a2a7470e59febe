// SPDX-License-Identifier: Apache-2.0
import type { HttpBindings } from "@hono/node-server";
import { type Context, Hono } from "hono";

/** What the HTTP endpoints need from the broker or name server. */
export interface HttpViews {
  /**
   * Name servers as `host:port`, for clients that discover them over HTTP.
   * @param localHost the local address of the request's connection
   */
  nameServers?: (localHost: string) => readonly string[];
  metrics?: { contentType: string; text(): Promise<string> };
  /** The reason why the process is not ready, or undefined if it is. By default it is always ready. */
  unreadiness?: () => string | undefined;
}

export type HttpApp = Hono<{ Bindings: HttpBindings }>;

/**
 * - `GET /healthz`, `/health` and `/-/healthy` (as in Apache's exporter): 200 while the process runs.
 * - `GET /readyz`: 200 if ready, otherwise 503 with the reason.
 * - `GET /metrics` and `/`: metrics in the Prometheus text format.
 * - `GET /rocketmq/nsaddr` and `/rocketmq/nsaddr-<unit>`: the name servers, separated by `;` without
 *   whitespace, because clients don't trim. [RMQ DefaultTopAddressing]
 */
export function httpApp(views: HttpViews): HttpApp {
  const app: HttpApp = new Hono();
  for (const path of ["/health", "/healthz", "/-/healthy"]) app.get(path, (context) => context.text("OK"));
  const { nameServers, metrics, unreadiness } = views;
  app.get("/readyz", (context) => {
    const reason = unreadiness?.();
    return reason === undefined ? context.text("OK") : context.text(reason, 503);
  });
  for (const path of metrics === undefined ? [] : ["/", "/metrics"]) {
    app.get(
      path,
      async (context) => context.body(await metrics!.text(), 200, { "content-type": metrics!.contentType }),
    );
  }
  if (nameServers !== undefined) {
    app.get(
      "/rocketmq/:subgroup{nsaddr(-.*)?}",
      (context) => context.text(nameServers(localHost(context)).join(";")),
    );
  }
  return app;
}

/** An IPv4 address mapped into IPv6 is given as plain IPv4. */
function localHost(context: Context<{ Bindings: HttpBindings }>): string {
  const address = context.env.incoming.socket.localAddress ?? "127.0.0.1";
  return address.replace(/^::ffff:(?=\d+\.)/i, "");
}
