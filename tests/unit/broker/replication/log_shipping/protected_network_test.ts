// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { AcceptCounts } from "../../../../../src/base/tls/accept_counts.ts";
import { HANDSHAKE_TIMEOUT_MS } from "../../../../../src/base/tls/acceptor.ts";
import { HELLO } from "../../../../../src/broker/replication/log_shipping/handshake.ts";
import type { BytePipe, Network } from "../../../../../src/broker/replication/log_shipping/pipe.ts";
import {
  ProtectedNetwork,
  type Protection,
} from "../../../../../src/broker/replication/log_shipping/protected_network.ts";
import { tcpNetwork } from "../../../../../src/broker/replication/log_shipping/tcp.ts";
import { Authority, opensslTest, withAuthority } from "../../../../harness/certificates.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { until } from "../../../../harness/until.ts";

const TIMEOUT_MS = 60_000;
const REPORT = Buffer.alloc(8);
const GREETING_BYTES = 41;
const clock = new ManualClock();

function network(protection: Partial<Protection>): Network {
  const none = { secretFile: undefined, tls: undefined, allowsUnprotected: false };
  return new ProtectedNetwork({ ...none, ...protection }, clock, new AcceptCounts());
}

function secret({ directory }: Authority, text: string) {
  writeFileSync(join(directory, text), `${text}\n`);
  return { secretFile: join(directory, text) };
}

function certificates(ca: Authority, name: string, trusted = ca) {
  const files = { ...ca.issue(name), trustCertPath: trusted.certPath };
  return { tls: { server: { ...files, clientAuth: "require" as const }, client: files } };
}

function watch(pipe: BytePipe) {
  const seen = { text: "", isClosed: false };
  pipe.listen({
    onData: (bytes) => seen.text += bytes.toString("latin1"),
    onClose: () => seen.isClosed = true,
  });
  return seen;
}

/** Answers each chunk with the same bytes, and keeps what it got. */
async function master(network: Network, answer = Buffer.from("the log.")) {
  const got: Buffer[] = [];
  const server = await network.listen("127.0.0.1", 0, (pipe) =>
    pipe.listen({
      onData: (bytes) => (got.push(Buffer.from(bytes)), pipe.write(answer, () => {})),
      onClose() {},
    }));
  return { got, address: `127.0.0.1:${server.port}`, [Symbol.asyncDispose]: server.close };
}

/** What a slave receives for its first report. */
async function follow(slave: Network, { address }: { address: string }, report = REPORT): Promise<string> {
  const pipe = await slave.connect(address, TIMEOUT_MS);
  const seen = watch(pipe);
  pipe.write(report, () => {});
  await until(() => seen.isClosed || seen.text.includes("the log."));
  pipe.close();
  return seen.text;
}

opensslTest("only a slave with the secret reaches the log", () =>
  withAuthority(async (ca) => {
    const right = secret(ca, "the right shared secret");
    await using server = await master(network(right));
    await assert.rejects(follow(network(secret(ca, "the wrong shared secret")), server), /another secret/);
    assert.equal(await follow(tcpNetwork, server), "");
    assert.equal(await follow(network(right), server), "the log.");
    assert.deepEqual(server.got, [REPORT]);
    assert.throws(() => network(secret(ca, "short")), /fewer than 16 bytes/);
    assert.throws(() => network({ secretFile: `${right.secretFile}x` }), /haSecretFile=.* can't be read/);
  }));

opensslTest("a slave does not follow a master that lacks the secret", () =>
  withAuthority(async (ca) => {
    await using impostor = await master(tcpNetwork, Buffer.from("rmq-ha-1\x01".padEnd(GREETING_BYTES)));
    await assert.rejects(follow(network(secret(ca, "the right shared secret")), impostor), /another secret/);
  }));

opensslTest("with TLS both sides need a trusted certificate", () =>
  withAuthority(async (ca) => {
    const [own, other] = [certificates(ca, "own"), new Authority(ca.directory, "other")];
    const both = network({ ...own, ...secret(ca, "the right shared secret") });
    await using server = await master(network(own));
    await assert.rejects(
      follow(network(certificates(other, "stranger", ca)), server),
      /refuses this broker's/,
    );
    await assert.rejects(follow(network(certificates(ca, "wary", other)), server), /is not trusted/);
    await assert.rejects(follow(both, server), /it has haTlsEnable, but this broker has haSecretFile and/);
    assert.equal(await follow(tcpNetwork, server), "");
    assert.equal((await follow(tcpNetwork, server, Buffer.concat([HELLO, REPORT]))).length, GREETING_BYTES);
    assert.equal(await follow(network(own), server), "the log.");
    assert.deepEqual(server.got, [REPORT]);
    await using strict = await master(both);
    assert.equal(await follow(both, strict), "the log.");
  }));

opensslTest(
  "an unprotected master gets nothing that it could take for an acknowledgement",
  () =>
    withAuthority(async (ca) => {
      await using open = await master(tcpNetwork);
      await assert.rejects(follow(network(certificates(ca, "own")), open), /it has no haSecretFile/);
      assert.deepEqual(open.got.map((bytes) => [bytes.length, bytes.readBigInt64BE()]), [[8, -1n]]);
    }),
);

opensslTest(
  "a lenient broker replicates with both kinds, in both directions",
  () =>
    withAuthority(async (ca) => {
      const right = secret(ca, "the right shared secret");
      const lenient = network({ ...right, allowsUnprotected: true });
      for (const other of [tcpNetwork, network(right)]) {
        for (const [listening, following] of [[lenient, other], [other, lenient]]) {
          await using server = await master(listening);
          assert.equal(await follow(following, server), "the log.");
        }
      }
    }),
);

opensslTest("a peer that stalls before its proof is closed", () =>
  withAuthority(async (ca) => {
    await using server = await master(network(secret(ca, "the right shared secret")));
    const pipe = await tcpNetwork.connect(server.address, TIMEOUT_MS);
    const seen = watch(pipe);
    pipe.write(HELLO, () => {});
    await until(() => seen.text.length === GREETING_BYTES);
    clock.advance(HANDSHAKE_TIMEOUT_MS);
    await until(() => seen.isClosed);
  }));

opensslTest(
  "a secret needs 16 bytes, and a master keeps only the 64 newest peers that have proved nothing",
  () =>
    withAuthority(async (ca) => {
      assert.throws(() => network(secret(ca, "x".repeat(15))), /fewer than 16 bytes/);
      const protectedNetwork = network(secret(ca, "x".repeat(16)));
      const server = await master(protectedNetwork);
      const proven = await protectedNetwork.connect(server.address, TIMEOUT_MS);
      const peers = [watch(proven)];
      for (let count = 0; count < 65; count++) {
        const pipe = await tcpNetwork.connect(server.address, TIMEOUT_MS);
        const seen = watch(pipe);
        pipe.write(HELLO, () => {});
        await until(() => seen.text.length === GREETING_BYTES);
        peers.push(seen);
      }
      await until(() => peers[1].isClosed);
      clock.advance(HANDSHAKE_TIMEOUT_MS - 1);
      assert.equal(peers.filter(({ isClosed }) => isClosed).length, 1);
      proven.close();
      await server[Symbol.asyncDispose]();
      await until(() => peers.every(({ isClosed }) => isClosed));
    }),
);

opensslTest(
  "a proven connection has no deadline, and a master that stays silent is left at the slave's",
  () =>
    withAuthority(async (ca) => {
      const slave = network(secret(ca, "the right shared secret"));
      await using server = await master(slave);
      const pipe = await slave.connect(server.address, TIMEOUT_MS);
      const seen = watch(pipe);
      clock.advance(TIMEOUT_MS);
      pipe.write(REPORT, () => {});
      await until(() => seen.text !== "" || seen.isClosed);
      pipe.close();
      assert.equal(seen.text, "the log.");

      await using silent = await master(tcpNetwork, Buffer.from("rmq"));
      const refused = assert.rejects(slave.connect(silent.address, TIMEOUT_MS), /no protected connection/);
      await until(() => silent.got.length > 0);
      clock.advance(TIMEOUT_MS);
      await refused;
    }),
);
