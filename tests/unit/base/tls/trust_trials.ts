// SPDX-License-Identifier: Apache-2.0
import { type AddressInfo, createServer, type Socket } from "node:net";
import { systemClock } from "../../../../src/base/loop/system_clock.ts";
import { Acceptor } from "../../../../src/base/tls/acceptor.ts";
import type { ServerTls } from "../../../../src/base/tls/certificates.ts";
import { type ClientTls, connector } from "../../../../src/base/tls/connect.ts";
import type { Issued } from "../../../harness/certificates.ts";

export interface Trial {
  readonly name: string;
  readonly trustCertPath: string;
  readonly peer: Issued;
  readonly isTrusted: boolean;
}

/** For each trial: whether a client accepts the peer as its server, and a server as its client. */
export async function verdictsOn(trials: readonly Trial[]): Promise<[string, boolean, boolean][]> {
  const verdicts: [string, boolean, boolean][] = [];
  for (const { name, trustCertPath, peer } of trials) {
    verdicts.push([
      name,
      await isServed(peer, { trustCertPath }),
      await isServed({ trustCertPath, clientAuth: "require" }, { ...peer, verifiesServer: false }),
    ]);
  }
  return verdicts;
}

async function isServed(tls: ServerTls, clientTls: ClientTls): Promise<boolean> {
  const sockets: Socket[] = [];
  const acceptor = new Acceptor({
    clock: systemClock,
    tls,
    onConnection(socket) {
      sockets.push(socket);
      socket.write("hi");
    },
  });
  const server = createServer((socket) => acceptor.accept(socket));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  try {
    const client = connector(clientTls)(
      { host: "127.0.0.1", port: (server.address() as AddressInfo).port },
      () => {},
    );
    sockets.push(client);
    return await new Promise((resolve) => {
      client.on("data", () => resolve(true)).on("error", () => resolve(false)).on(
        "close",
        () => resolve(false),
      );
    });
  } finally {
    acceptor.close();
    for (const socket of sockets) socket.destroy();
    await new Promise((resolve) => server.close(resolve));
  }
}
