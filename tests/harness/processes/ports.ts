// SPDX-License-Identifier: Apache-2.0
/**
 * Free ports for server processes. A port is chosen long before its server binds it, so a UDP socket with the
 * same number claims it until the process exits.
 */
import { createSocket, type Socket } from "node:dgram";
import { createServer } from "node:net";

const claims: Socket[] = [];

/**
 * A port P such that P + offset is free and claimed for every given offset.
 *
 * Chosen below the range the kernel hands out to outgoing connections, so that a client's socket cannot take it while
 * the server is starting or being restarted.
 */
export async function freePort(offsets: readonly number[] = [0]): Promise<number> {
  for (let attempt = 0; attempt < 200; attempt++) {
    const port = 15_000 + Math.floor(Math.random() * 8_500) * 2;
    const ports = offsets.map((offset) => port + offset);
    const isOurs = await Promise.all(ports.map(async (port) => await claim(port) && await isFree(port)));
    if (isOurs.every(Boolean)) return port;
  }
  throw new Error("no free ports");
}

/** A port for a broker, with the one two below (fast listener) and the one above (replication) free as well. */
export function freeBrokerPort(): Promise<number> {
  return freePort([-2, 0, 1]);
}

/** Reserves a port until this process exits, even while its server is down. */
function claim(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createSocket("udp4");
    socket.once("error", () => resolve(false));
    socket.bind({ port, address: "127.0.0.1", exclusive: true }, () => {
      socket.unref();
      claims.push(socket);
      resolve(true);
    });
  });
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}
