// SPDX-License-Identifier: Apache-2.0
/** What the `tls.*` keys do in whole servers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import { RemotingIoError } from "../../../../src/remoting/errors.ts";
import {
  Authority,
  type Issued,
  openssl,
  opensslTest,
  withAuthority,
} from "../../../harness/certificates.ts";
import { startTestCluster, type TestCluster } from "../../../harness/cluster.ts";
import { memoryBrokerConfig } from "../../../harness/memory_broker.ts";
import { notBun, testUnless } from "../../../harness/skips.ts";

/** Whether the broker answers a client with these keys. */
async function answers({ broker }: TestCluster, ...pairs: string[]): Promise<boolean> {
  const client = new RemotingClient({ tls: memoryBrokerConfig(pairs).settings.tls.client });
  try {
    await client.request(broker.address, { code: RequestCode.GET_BROKER_RUNTIME_INFO }, 60_000);
    return true;
  } catch (error) {
    if (error instanceof RemotingIoError) return false;
    throw error;
  } finally {
    client.close();
  }
}

async function withCluster(pairs: string[], run: (cluster: TestCluster) => Promise<void>): Promise<void> {
  const cluster = await startTestCluster("tls.server.mode=enforcing", ...pairs);
  await run(cluster).finally(() => cluster.stop());
}

const filesOf = (side: string, { certPath, keyPath }: Issued) => [
  `tls.${side}.certPath=${certPath}`,
  `tls.${side}.keyPath=${keyPath}`,
];

function encrypted({ certPath, keyPath }: Issued, password: string): Issued {
  openssl("pkcs8", "-topk8", "-in", keyPath, "-out", `${keyPath}.encrypted`, "-passout", `pass:${password}`);
  return { certPath, keyPath: `${keyPath}.encrypted` };
}

opensslTest(
  "both ends open encrypted keys, and a server admits only clients of its authority",
  () =>
    withAuthority((ca) => {
      const client = [
        "useTLS=true",
        ...filesOf("client", encrypted(ca.issue("client"), "client's")),
        "tls.client.keyPassword=client's",
      ];
      return withCluster([
        ...client,
        ...filesOf("server", encrypted(ca.issue("server"), "server's")),
        "tls.server.keyPassword=server's",
        "tls.server.need.client.auth=require",
        `tls.server.trustCertPath=${ca.certPath}`,
      ], async (cluster) => {
        assert.equal(await answers(cluster, ...client), true);
        const stranger = new Authority(ca.directory, "other").issue("stranger");
        assert.equal(await answers(cluster, "useTLS=true", ...filesOf("client", stranger)), false);
      });
    }),
);

opensslTest(
  "a client can require that the certificate names the host",
  () =>
    withAuthority((ca) =>
      withCluster(filesOf("server", ca.issue("server", { names: "DNS:other.example" })), async (cluster) => {
        const trusting = ["tls.enable=true", `tls.client.trustCertPath=${ca.certPath}`];
        assert.equal(await answers(cluster, ...trusting), true);
        assert.equal(await answers(cluster, ...trusting, "tls.client.verifyHostname=true"), false);
      })
    ),
);

test("a server accepts only its versions of TLS", () =>
  withCluster(["tls.protocols=TLSv1.3"], async (cluster) => {
    assert.equal(await answers(cluster, "tls.enable=true", "tls.protocols=TLSv1.3"), true);
    assert.equal(await answers(cluster, "tls.enable=true", "tls.protocols=TLSv1.2"), false);
  }));

// Deno can't limit cipher suites.
testUnless(notBun)("a server accepts only its cipher suites", () => {
  const [own, other] = ["128_GCM_SHA256", "256_GCM_SHA384"].map((end) =>
    `tls.ciphers=TLS_ECDHE_ECDSA_WITH_AES_${end}`
  );
  return withCluster([own], async (cluster) => {
    assert.equal(await answers(cluster, "tls.enable=true", own), true);
    assert.equal(await answers(cluster, "tls.enable=true", other), false);
  });
});
