// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { listenOn } from "../../../../src/base/net/hosts.ts";

test("a process that can't open IPv6 sockets listens on IPv4", async () => {
  const server = createServer();
  const listen = server.listen.bind(server) as (options: object) => typeof server;
  server.listen = ((options: { host: string }) => {
    if (options.host !== "::") return listen(options);
    server.emit("error", Object.assign(new Error("no such family"), { code: "EAFNOSUPPORT" }));
    return server;
  }) as typeof server.listen;
  await listenOn(server, { host: "0.0.0.0", port: 0 });
  assert.equal((server.address() as AddressInfo).address, "0.0.0.0");
  server.close();
});
