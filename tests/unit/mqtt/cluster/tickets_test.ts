// SPDX-License-Identifier: Apache-2.0
/** How a master connects to the MQTT port of another for a client. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { test } from "node:test";
import { Tickets } from "../../../../src/mqtt/cluster/tickets.ts";
import { recorder, settingsOf } from "./parts.ts";

test("the first packet on the connection is a ticket that the other master redeems for the guest", async () => {
  const [here, there] = [0, 1].map(() =>
    new Tickets({ clock: recorder().clock, settings: settingsOf({ tls: {} }) } as never)
  );
  const received = Promise.withResolvers<Buffer>();
  const server = createServer((socket) => {
    const chunks: Buffer[] = [];
    socket.on("data", (chunk: Buffer) => chunks.push(chunk)).on(
      "end",
      () => received.resolve(Buffer.concat(chunks)),
    );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  try {
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const guest = { host: "10.0.0.9", port: 5, isSecure: true };
    const owner = {
      ask: async (_: string, question: { guest: typeof guest }) => ({
        address,
        ticket: there.issue(question.guest),
      }),
    };
    (await here.connectTo(owner as never, guest)).end();
    const bytes = await received.promise;
    assert.deepEqual(
      [bytes[0], bytes[1], there.redeem({ bytes, bodyStart: 2, end: bytes.length } as never)],
      [0, 16, guest],
    );
  } finally {
    server.close();
  }
});
