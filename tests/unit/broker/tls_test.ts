// SPDX-License-Identifier: Apache-2.0
/** TLS, the PROXY protocol and protected replication with whole servers. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { Producer } from "../../../src/client/mod.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { Dispatch } from "../../../src/remoting/dispatch.ts";
import { RemotingServer } from "../../../src/remoting/server.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { sendRequest } from "../../harness/requests.ts";
import {
  mutualTlsKeys,
  opensslTest,
  pairsOf,
  tlsArguments,
  withAuthority,
} from "../../harness/certificates.ts";
import { startTestCluster } from "../../harness/cluster.ts";
import { logged } from "../../harness/logged.ts";
import { page, sample } from "../../harness/metrics.ts";
import { eventually } from "../../harness/until.ts";
import { RawPeer } from "../remoting/raw_peer.ts";

const TIMEOUT_MS = 60_000;
const PATIENT = { timeout: 2 * TIMEOUT_MS };

async function started(...pairs: string[]) {
  const cluster = await startTestCluster(...pairs);
  return { ...cluster, rmq: new Rmq(cluster.nameServer.address), [Symbol.asyncDispose]: cluster.stop };
}

opensslTest(
  "commands need TLS and a certificate, and refusals are explained and counted",
  PATIENT,
  () =>
    withAuthority(async (ca) => {
      const metrics = ["metricsExporterType=PROM", "metricsPromExporterPort=0"];
      await using cluster = await started(...pairsOf(mutualTlsKeys(ca)), ...metrics);
      const { rmq, broker, nameServer } = cluster;
      const tls = tlsArguments(ca);
      await rmq.ok("topic", "create", "orders", ...tls);
      await rmq.ok("message", "send", "orders", "paid", ...tls);
      await eventually(async () =>
        (await rmq.run(["message", "tail", "orders", ...tls])).out.includes("paid")
      );
      const asking = ["broker", "config", "get", "-b", broker.address];
      assert.match(await rmq.fails(...asking), /may require TLS/);
      assert.match(await rmq.fails(...asking, "--tls-ca", ca.certPath), /client certificate/);
      const shown = await page(cluster);
      for (const reason of ["tls_required", "certificate"]) {
        assert.equal(sample(shown, "rmq_connections_refused_total", { reason }).value, "1");
      }
      assert.ok(
        Number(sample(shown, "rmq_tls_certificate_expiry_timestamp_seconds").value) > Date.now() / 1000,
      );
      assert.match(await rmq.fails(...asking, "--tls"), /certificate is not trusted/);
      assert.match(await rmq.fails(...asking, "--tls-verify", "no"), /takes name, chain or none/);

      const client = new RemotingClient({ tls: { ...ca.issue("app"), trustCertPath: ca.certPath } });
      const body = Buffer.from("tls.server.mode=disabled");
      const answers = await Promise.all([
        client.request(broker.address, { code: RequestCode.UPDATE_BROKER_CONFIG, body }, TIMEOUT_MS),
        client.request(nameServer.address, { code: RequestCode.UPDATE_NAMESRV_CONFIG, body }, TIMEOUT_MS),
      ]).finally(() => client.close());
      assert.deepEqual(answers.map(({ code }) => code), [
        ResponseCode.NO_PERMISSION,
        ResponseCode.NO_PERMISSION,
      ]);
    }),
);

opensslTest(
  "a slave follows its master over TLS and with a secret",
  PATIENT,
  () =>
    withAuthority(async (ca) => {
      const pairs = [...pairsOf(mutualTlsKeys(ca)), "haTlsEnable=true", `haSecretFile=${ca.keyPath}`];
      await using master = await started(...pairs, "brokerRole=SYNC_MASTER", "brokerIP2=127.0.0.1");
      const nameServers = master.nameServer.address;
      await using _slave = await started(
        ...pairs,
        "brokerRole=SLAVE",
        "brokerId=1",
        `namesrvAddr=${nameServers}`,
      );
      const tls = { ...ca.issue("app"), trustCertPath: ca.certPath };
      const producer = new Producer({ nameServers, group: "shop", tls });
      const isCopied = async (body: Uint8Array) =>
        (await producer.send({ topic: "orders", body })).status === "SEND_OK";
      try {
        await eventually(() => isCopied(randomBytes(1)));
        await eventually(() => isCopied(randomBytes(1 << 20)));
      } finally {
        producer.stop();
      }
    }),
);

test("pipelined requests and responses of every size survive TLS and backpressure", PATIENT, async () => {
  const dispatch = new Dispatch(new Map([[10, ({ body }) => ({ code: 0, body: body! })]]));
  const server = await RemotingServer.listen({ host: "127.0.0.1", port: 0, dispatch });
  const client = new RemotingClient({
    tls: { verifiesServer: false },
    limits: { unsentPauseBytes: 1 << 30 },
  });
  try {
    await Promise.all(Array.from({ length: 66 }, async (_, index) => {
      const body = randomBytes(1 << index % 22);
      const answer = await client.request(`127.0.0.1:${server.port}`, { code: 10, body }, TIMEOUT_MS);
      assert.ok(body.equals(answer.body!));
    }));
  } finally {
    client.close();
    await server.close();
  }
});

test(
  "without its certificate a permissive server serves plain clients, and an enforcing one does not start",
  PATIENT,
  async () => {
    const files = { certPath: "/nowhere/a.pem", keyPath: "/nowhere/a.key" };
    const lines = await logged(async () => {
      await using cluster = await started(...pairsOf(files).map((pair) => `tls.server.${pair}`));
      await cluster.rmq.ok("broker", "list");
      await cluster.rmq.fails("broker", "list", "--tls-verify", "none");
    });
    assert.match(lines.join("\n"), /TLS clients are refused until a restart: .*a.pem: no such file/);
    const tls = { server: { mode: "enforcing" as const, ...files }, trustedProxies: [] };
    const listening = RemotingServer.listen({ host: "127.0.0.1", port: 0, dispatch: new Dispatch(), tls });
    await assert.rejects(listening, /a.pem: no such file/);
  },
);

test("a message carries the address that a trusted proxy names", PATIENT, async () => {
  await using cluster = await started("trustedProxies=127.0.0.1");
  await cluster.rmq.ok("topic", "create", "orders");
  const peer = await RawPeer.connect(cluster.broker.port);
  peer.write(Buffer.from("PROXY TCP4 192.0.2.7 192.0.2.1 4711 10911\r\n"));
  peer.send(sendRequest({ topic: "orders", body: "paid" }));
  await peer.answers(1);
  peer.socket.destroy();
  await eventually(async () =>
    (await cluster.rmq.run(["message", "tail", "orders", "--json"])).out.includes("192.0.2.7:4711")
  );
});
