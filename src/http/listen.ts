// SPDX-License-Identifier: Apache-2.0
import { getRequestListener } from "@hono/node-server";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { descriptorsFor, HTTP_SHARE } from "../base/os/descriptors.ts";
import { listenOn } from "../base/net/hosts.ts";

export interface HttpListener {
  readonly port: number;
  /** Closes the port and every connection. */
  stop(): Promise<void>;
}

type Listener = ReturnType<typeof getRequestListener>;

/** PEM files, read once. */
interface Certificate {
  readonly certPath: string;
  readonly keyPath: string;
}

/** Serves `app`, over HTTPS if given a certificate; port 0 picks a free port. @throws Error if the port can't be bound */
export async function listenHttp(
  app: { fetch: Parameters<typeof getRequestListener>[0] },
  host: string,
  port: number,
  certificate?: Certificate,
): Promise<HttpListener> {
  const listener = getRequestListener(app.fetch, { overrideGlobalObjects: false });
  const server = certificate ? await secureServer(certificate, listener) : createServer(listener);
  server.maxConnections = descriptorsFor(HTTP_SHARE);
  await listenOn(server, { host, port });
  return {
    port: (server.address() as AddressInfo).port,
    async stop() {
      const closed = once(server, "close");
      server.close();
      server.closeAllConnections();
      await closed;
    },
  };
}

async function secureServer(certificate: Certificate, listener: Listener) {
  const { ServerCertificates } = await import("../base/tls/certificates.ts");
  const { systemClock } = await import("../base/loop/system_clock.ts");
  const files = new ServerCertificates(certificate, systemClock, () => {});
  files.close();
  return (await import("node:https")).createServer(files.options(), listener);
}
