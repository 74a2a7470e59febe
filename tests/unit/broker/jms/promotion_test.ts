// SPDX-License-Identifier: Apache-2.0
/** A classic slave that an operator promotes. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { test } from "node:test";
import { messagesOf } from "../../../../src/requests/received_message.ts";
import { decodeIndexes, encodeJmsCommit } from "../../../../src/protocol/bodies/jms_commit.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import { eventually } from "../../../harness/until.ts";
import { bodiesAt, TIMEOUT_MS, withSet } from "../replication/classic/set_steps.ts";

const BODY_BYTES = 100_000;

/** Carries one connection to `port`, and breaks it for good after this many bytes from there. */
async function breakingLink(port: number, byteCount: number) {
  const server = createServer((near) => {
    const far = connect(port, "127.0.0.1");
    near.on("error", () => {}).on("close", () => far.destroy()).pipe(far);
    far.on("error", () => {}).on("close", () => near.end()).on("data", (bytes: Buffer) => {
      if (byteCount > 0) near.write(bytes.subarray(0, byteCount));
      if ((byteCount -= bytes.length) <= 0) near.end(), server.close();
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, close: () => server.close() };
}

test(
  "a promoted slave completes the commit that it has in part",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      const client = new RemotingClient();
      // Enough for four staged copies, the decision and two messages.
      const link = await breakingLink(master.port + 1, 6.5 * BODY_BYTES);
      try {
        await master.start({}, "brokerRole=SYNC_MASTER");
        await set.send(master, "T", { body: "in" });
        await slave.start({}, `haMasterAddress=${link.address}`);
        await eventually(async () => (await set.send(master, "Probe")).code === ResponseCode.SUCCESS);
        const receipts = messagesOf((await set.pull(master, "g", "T", 0)).body!)
          .map((message) => ({ ...message, group: "JMS_T" }));
        const sends = [..."abcd"].map((letter) => (
          {
            topic: "T",
            queueId: 0,
            bornTimestampMs: 1,
            properties: "",
            body: Buffer.alloc(BODY_BYTES, letter),
          }
        ));
        const commit = {
          code: RequestCode.COMMIT_JMS_TRANSACTION,
          body: encodeJmsCommit({ sends, receipts }),
        };
        const { code } = await client.request(master.address, commit, TIMEOUT_MS);
        assert.equal(code, ResponseCode.FLUSH_DISK_TIMEOUT);
        await master.stop();
        await eventually(async () => (await slave.api.topics()).topics.has("T"));
        const copiedCount = await slave.admin.maxOffset("T", 0) - 1;
        assert.ok(copiedCount > 0 && copiedCount < sends.length, `${copiedCount} messages were copied`);
        await slave.stop();

        await slave.start({}, "brokerRole=ASYNC_MASTER", "brokerId=0");
        await eventually(async () => await slave.admin.maxOffset("T", 0) > sends.length);
        const repeated = await client.request(slave.address, commit, TIMEOUT_MS);
        assert.deepEqual([repeated.code, decodeIndexes(repeated.body)], [ResponseCode.MESSAGE_ILLEGAL, [0]]);
        assert.equal((await bodiesAt(set, slave)).map((body) => body[0]).join(""), "iabcd");
        // A topic of this name would let clients read staged messages and forge decisions.
        assert.deepEqual(
          [...(await slave.api.topics()).topics.keys()].filter((name) => name.includes("~")),
          [],
        );
      } finally {
        link.close();
        client.close();
      }
    }),
);
