// SPDX-License-Identifier: Apache-2.0
/** A subscriber skips the messages that exceed its maximum packet size without unpacking them all at once. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { deflateSync } from "node:zlib";
import { SysFlag } from "../../../src/protocol/message/sys_flag.ts";
import { turns } from "../../harness/until.ts";
import { mqttTest } from "./world.ts";

const LARGE = {
  topic: "t",
  body: deflateSync(Buffer.alloc(2 << 20)),
  header: { sysFlag: String(SysFlag.COMPRESSED) },
};
const SMALL_PACKETS = { clean: false, properties: { sessionExpiryInterval: 60, maximumPacketSize: 100_000 } };
const COUNT = 12;

for (const filter of ["t", "$share/g/t"]) {
  for (const state of ["connected", "returning"]) {
    mqttTest(`a ${state} subscriber of ${filter} skips one large message a turn`, [], async (world) => {
      await world.putTopic("t");
      let client = await world.connect("small", SMALL_PACKETS);
      await client.subscribe(filter);
      if (state === "returning") await world.drop(client);
      const sending = Promise.all(Array.from({ length: COUNT }, () => world.send(LARGE)))
        .then(() => world.send({ topic: "t", body: "fits" }));
      if (state === "returning") {
        await sending;
        client = world.open();
        client.sendConnect("small", SMALL_PACKETS);
      }
      for (let count = 0; count < COUNT;) {
        await turns(1);
        const skippedCount = world.metric("messages_skipped_total", "too_large");
        // The test's turn may end before or after the broker's.
        assert.ok(skippedCount - count <= 2, `${skippedCount - count} in one turn`);
        count = skippedCount;
      }
      await sending;
      assert.deepEqual(await client.received(1), ["fits"]);
    });
  }
}
