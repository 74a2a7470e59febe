// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { connect } from "node:net";
import { describe, test } from "node:test";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { Dispatch } from "../../../src/remoting/dispatch.ts";
import type { Handler } from "../../../src/remoting/request.ts";
import { RemotingServer } from "../../../src/remoting/server.ts";
import { SEED, SeededRandom } from "../../harness/seeded_random.ts";
import { RawPeer, requestFrame } from "../../unit/remoting/raw_peer.ts";
import { until } from "../../harness/until.ts";

const TLS_HANDSHAKE_RECORD = 0x16;

describe("RemotingServer", () => {
  test("serves well-behaved peers while others send rubbish, break frames and leave at any byte", async () => {
    const random = new SeededRandom(SEED);
    const echo: Handler = (request) => ({ code: ResponseCode.SUCCESS, body: request.body ?? undefined });
    const dispatch = new Dispatch(new Map([[10, echo]]));
    const server = await RemotingServer.listen({ host: "127.0.0.1", port: 0, dispatch });
    const good = await RawPeer.connect(server.port);
    try {
      for (let round = 0; round < 60; round++) {
        // It ignores what comes back: rubbish that starts like a TLS handshake earns an alert, not a frame.
        const bad = connect({ host: "127.0.0.1", port: server.port }).on("error", () => {}).resume();
        await once(bad, "connect");
        const frames = Buffer.concat(
          [1, 2, 3].map((opaque) =>
            requestFrame({ code: RequestCode.SEND_MESSAGE, opaque, body: Buffer.alloc(50) })
          ),
        );
        for (let changes = random.between(0, 4); changes > 0; changes--) {
          frames[random.between(0, frames.length - 1)] = random.between(0, 255);
        }
        if (round % 10 === 0) frames[0] = TLS_HANDSHAKE_RECORD;
        bad.write(frames.subarray(0, random.between(0, frames.length)));
        good.send({ code: RequestCode.SEND_MESSAGE, opaque: round, body: Buffer.from([round]) });
        const answers = await good.answers(round + 1);
        assert.deepEqual([answers[round].opaque, answers[round].body?.[0]], [round, round], `seed ${SEED}`);
        if (random.next() < 0.5) bad.destroy();
        else bad.end();
      }
      await until(() => server.connections.size === 1);
    } finally {
      good.socket.destroy();
      await server.close();
    }
  });
});
