// SPDX-License-Identifier: Apache-2.0
/** What the keys for the rate, lag and certificates of slaves do. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { connect } from "node:net";
import { test } from "node:test";
import { tcpNetwork } from "../../../../../src/broker/replication/log_shipping/tcp.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { newBrokerSet } from "../../../../harness/broker_set.ts";
import {
  Authority,
  mutualTlsKeys,
  opensslTest,
  pairsOf,
  withAuthority,
} from "../../../../harness/certificates.ts";
import { type ConfiguredBroker, withBroker } from "../../../../harness/configured_broker.ts";
import { settled, until } from "../../../../harness/until.ts";
import { freePort } from "../../../../harness/processes/ports.ts";

/** A master with 20 KB of log, and an empty slave that reads but never reports progress. */
async function withSilentSlave(
  pairs: string[],
  run: (master: ConfiguredBroker, receivedBytes: () => number) => Promise<void>,
): Promise<void> {
  const port = await freePort();
  await withBroker([`haListenPort=${port}`, ...pairs], async (master) => {
    for (let count = 0; count < 20; count++) await master.send({ body: "x".repeat(1000) });
    const slave = connect(port, "127.0.0.1");
    let receivedBytes = 0;
    slave.on("data", (bytes) => receivedBytes += bytes.length).on("error", () => {});
    try {
      slave.write(Buffer.alloc(8));
      await until(() => receivedBytes > 0);
      await run(master, () => receivedBytes);
    } finally {
      slave.destroy();
    }
  }, () => ({ replicationNetwork: tcpNetwork }));
}

test("the rate of replication can be limited", () =>
  withSilentSlave(
    ["haFlowControlEnable=true", "maxHaTransferByteInSecond=5000"],
    async (master, receivedBytes) => {
      for (const second of [1, 2]) {
        await until(() => receivedBytes() >= second * 4000);
        await settled(receivedBytes);
        assert.ok(receivedBytes() < second * 6000, `${receivedBytes()} bytes in second ${second}`);
        await master.pass(1000);
      }
    },
  ));

for (const key of ["haMaxGapNotInSync", "haSlaveFallbehindMax"]) {
  test(`a slave that is more than ${key} behind is not in sync`, () =>
    withSilentSlave([`${key}=30000`], async (master) => {
      const status = () => master.text({ code: RequestCode.GET_BROKER_HA_STATUS });
      assert.match(await status(), /"inSync":true/);
      await master.send({ body: "x".repeat(10_000) });
      assert.match(await status(), /"inSync":false/);
    }));
}

opensslTest("slaves can have an authority of their own", () =>
  withAuthority(async (ca) => {
    const slavesCa = new Authority(ca.directory, "slaves");
    const { certPath, keyPath } = slavesCa.issue("slave");
    const set = await newBrokerSet(
      ...pairsOf(mutualTlsKeys(ca)),
      "tls.server.mode=permissive",
      "tls.server.need.client.auth=none",
      `tls.client.certPath=${certPath}`,
      `tls.client.keyPath=${keyPath}`,
      "haTlsEnable=true",
      `haTrustCertPath=${slavesCa.certPath}`,
    );
    try {
      await set.master.start();
      await set.slave.start();
      await set.send(set.master, "T");
      await set.caughtUp();
    } finally {
      await set.stop();
    }
  }));
