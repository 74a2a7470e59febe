// SPDX-License-Identifier: Apache-2.0
import { getRequestListener } from "@hono/node-server";
import { getLogger } from "@logtape/logtape";
import { once } from "node:events";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { messageOf } from "../message_of.ts";
import { descriptorsFor, HTTP_SHARE } from "../os/descriptors.ts";
import { listenOn } from "../net/hosts.ts";

const logger = getLogger(["rmq", "tls"]);

export interface HttpListener {
  readonly port: number;
  /** Closes the port and every connection. */
  stop(): Promise<void>;
}

type Listener = ReturnType<typeof getRequestListener>;

/** PEM files, which are reloaded when they change. */
interface Certificate {
  readonly certPath: string;
  readonly keyPath: string;
}

/** Serves `app`, over HTTPS if given a certificate; port 0 picks a free port. @throws Error if the port can't be bound */
export function listenHttp(
  app: { fetch: Parameters<typeof getRequestListener>[0] },
  host: string,
  port: number,
  certificate?: Certificate,
): Promise<HttpListener> {
  const listener = getRequestListener(app.fetch, { overrideGlobalObjects: false });
  return certificate
    ? listenHttps(listener, host, port, certificate)
    : listenWith(createServer(listener), host, port);
}

async function listenWith(server: Server, host: string, port: number): Promise<HttpListener> {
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

/** Bun can't give a running HTTPS server another certificate, so a new server takes over the port. */
async function listenHttps(
  listener: Listener,
  host: string,
  wantedPort: number,
  certificate: Certificate,
): Promise<HttpListener> {
  const { ServerCertificates } = await import("../tls/certificates.ts");
  const { systemClock } = await import("../loop/system_clock.ts");
  const https = await import("node:https");
  const listen = (port: number) => listenWith(https.createServer(files.options(), listener), host, port);
  const files = new ServerCertificates(certificate, systemClock, () => {
    current = current.then(async (former) => {
      await former?.stop();
      return await listen((await first).port);
    }).catch((error) => {
      logger.error("HTTPS is closed until a restart: {problem}", { problem: messageOf(error) });
      return undefined;
    });
  });
  const first = Promise.resolve(wantedPort).then(listen);
  let current: Promise<HttpListener | undefined> = first;
  const { port } = await first.catch((error) => {
    files.close();
    throw error;
  });
  return {
    port,
    async stop() {
      files.close();
      await (await current)?.stop();
    },
  };
}
