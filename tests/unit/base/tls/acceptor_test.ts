// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { connect as connectTls, type ConnectionOptions } from "node:tls";
import { AcceptCounts } from "../../../../src/base/tls/accept_counts.ts";
import {
  type Accepted,
  Acceptor,
  type AcceptorOptions,
  HANDSHAKE_TIMEOUT_MS,
} from "../../../../src/base/tls/acceptor.ts";
import { CertificateFiles } from "../../../../src/base/tls/certificate_files.ts";
import { RELOAD_INTERVAL_MS } from "../../../../src/base/tls/certificates.ts";
import { type ClientTls, connector } from "../../../../src/base/tls/connect.ts";
import { listenOn } from "../../../../src/base/net/hosts.ts";
import { runtimeName } from "../../../../src/base/runtime/name.ts";
import { Authority, openssl, opensslTest, withAuthority } from "../../../harness/certificates.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { turns, until } from "../../../harness/until.ts";

const host = "127.0.0.1";
const ANY_SERVER = { verifiesServer: false };
const V1 = "PROXY TCP4 192.0.2.7 192.0.2.1 4711 10911\r\n";
const v2 = (hex: string) => Buffer.from(`0d0a0d0a000d0a515549540a${hex.replaceAll(" ", "")}`, "hex");

/** The first bytes that come back, or "closed". */
function reply(socket: Socket): Promise<string> {
  return new Promise((resolve) => {
    socket.on("data", (bytes) => resolve(String(bytes))).on("close", () => resolve("closed"));
    socket.on("error", ({ message }) => resolve(message.startsWith("its certificate") ? message : "closed"));
  });
}

/** Deno's own client can't resume a given session. */
async function echoesToOpenssl(port: number, ...args: string[]): Promise<boolean> {
  const child = spawn("openssl", ["s_client", "-quiet", "-connect", `${host}:${port}`, ...args]);
  let isEchoed = false;
  child.stdin.on("error", () => {}).end("hi");
  child.stdout.on("data", () => (isEchoed = true, child.kill()));
  await once(child, "close");
  return isEchoed;
}

async function relay(forward: (client: Socket) => unknown) {
  const server = createServer((client) => forward(client.on("error", () => {}).unref()));
  await listenOn(server, { host, port: 0 });
  return { port: (server.address() as AddressInfo).port, [Symbol.dispose]: () => void server.close() };
}

async function echoServer(options: Partial<AcceptorOptions> = {}) {
  const [clock, counts] = [new ManualClock(), new AcceptCounts()];
  const accepted: Accepted[] = [];
  const sockets: Socket[] = [];
  const kept = <S extends Socket>(socket: S) => (sockets.push(socket), socket);
  const acceptor = new Acceptor({
    clock,
    counts,
    ...options,
    onConnection(socket, facts) {
      accepted.push(facts);
      kept(socket).on("data", (bytes) => socket.write(bytes));
      if (facts.first.length > 0) socket.write(facts.first);
    },
  });
  const server = createServer({ allowHalfOpen: true }, (socket) => acceptor.accept(socket));
  await listenOn(server, { host, port: 0 });
  const { port } = server.address() as AddressInfo;
  return {
    clock,
    counts,
    accepted,
    acceptor,
    port,
    refused: () => Object.fromEntries(Object.entries(counts.refused).filter(([, count]) => count > 0)),
    open(bytes?: string | Uint8Array) {
      const socket = kept(connect({ host, port, noDelay: true }));
      if (bytes !== undefined) socket.write(bytes);
      return socket;
    },
    openTls(more: ConnectionOptions = {}) {
      const socket = kept(connectTls({ host, port, rejectUnauthorized: false, ...more }));
      return socket.once("secureConnect", () => socket.write("hi"));
    },
    ask(tls?: ClientTls, open = connector(tls)) {
      const socket: Socket = kept(open({ host, port }, () => socket.write("hi")));
      return reply(socket);
    },
    async [Symbol.asyncDispose]() {
      acceptor.close();
      for (const socket of sockets) socket.destroy();
      await new Promise((resolve) => server.close(resolve));
      assert.deepEqual([clock.timerCount, counts.pending], [0, { silent: 0, handshake: 0 }]);
    },
  };
}

test("the mode decides which kinds of connections are served", async () => {
  for (
    const [mode, ...expected] of [
      ["permissive", "hi", "hi", {}],
      ["enforcing", "closed", "hi", { tls_required: 1 }],
      ["disabled", "hi", "closed", { tls_disabled: 1 }],
    ] as const
  ) {
    await using server = await echoServer({ tls: { mode } });
    assert.deepEqual([await server.ask(), await server.ask(ANY_SERVER), server.refused()], expected);
  }
});

test("ALPN is negotiated, and HTTP/2's preface is no PROXY header", async () => {
  await using server = await echoServer({ alpn: ["h2"] });
  assert.equal(await reply(server.openTls({ ALPNProtocols: ["grpc-exp", "h2"] })), "hi");
  assert.equal(await reply(server.open("PRI * HTTP/2.0")), "PRI * HTTP/2.0");
  assert.deepEqual(server.accepted.map((one) => [one.isSecure, one.alpn]), [[true, "h2"], [
    false,
    undefined,
  ]]);
});

opensslTest("a client verifies the server's chain, and its name if asked", () =>
  withAuthority(async (ca) => {
    const trustCertPath = ca.certPath;
    const middle = new Authority(ca.directory, "middle", ca);
    await using named = await echoServer({ tls: middle.issue("named") });
    await using misnamed = await echoServer({ tls: ca.issue("misnamed", { names: "DNS:other.example" }) });
    await using selfSigned = await echoServer();
    assert.equal(await named.ask({ trustCertPath, verifiesHostname: true }), "hi");
    assert.equal(await misnamed.ask({ trustCertPath }), "hi");
    assert.match(await misnamed.ask({ trustCertPath, verifiesHostname: true }), /does not name 127.0.0.1/);
    assert.match(await named.ask({}), /is not trusted/);
    assert.equal(await selfSigned.ask(ANY_SERVER), "hi");
    assert.match(await selfSigned.ask({ trustCertPath }), /is not trusted/);
  }));

opensslTest(
  "an untrusted peer does not become trusted by resuming a session",
  () =>
    withAuthority(async (ca) => {
      const own = new Authority(ca.directory, "other").issue("stranger");
      for (const protocols of [["TLSv1.2"], ["TLSv1.3"]]) {
        const tls = { ...own, protocols, clientAuth: "optional", trustCertPath: ca.certPath } as const;
        await using server = await echoServer({ tls });
        const [verifying, stranger] = [connector({}), connector({ ...own, ...ANY_SERVER })];
        for (let round = 0; round < 3; round++) assert.equal(await server.ask(undefined, stranger), "closed");
        assert.equal(await server.ask(ANY_SERVER), "hi");
        for (let round = 0; round < 3; round++) {
          assert.match(await server.ask({}, verifying), /is not trusted/);
        }
      }
    }),
);

opensslTest("client certificates are required, optional or not verified", () =>
  withAuthority(async (ca) => {
    const known = ca.issue("known");
    const expired = ca.issueByRequest("expired", { days: -1 });
    const indirect = new Authority(ca.directory, "middle", ca).issue("indirect");
    const stranger = new Authority(ca.directory, "other").issue("stranger");
    for (
      const [rules, expected] of [
        [{ clientAuth: "require" }, "hi hi closed closed closed"],
        [{ clientAuth: "require", protocols: ["TLSv1.2"] }, "hi hi closed closed closed"],
        [{ clientAuth: "optional" }, "hi hi closed closed hi"],
        [{ clientAuth: "require", verifiesClients: false }, "hi hi hi hi closed"],
      ] as const
    ) {
      await using server = await echoServer({ tls: { trustCertPath: ca.certPath, ...rules } });
      const replies = [];
      for (const own of [known, indirect, stranger, expired, {}]) {
        replies.push(await server.ask({ ...ANY_SERVER, ...own }));
      }
      assert.equal(replies.join(" "), expected, JSON.stringify(rules));
    }
  }));

opensslTest(
  "new certificates are used once the key fits, and open connections stay",
  () =>
    withAuthority(async (ca) => {
      const [first, second] = [ca.issue("first", { days: 1 }), ca.issue("second")];
      await using server = await echoServer({ tls: first });
      const nameAfterReload = async () => {
        server.clock.advance(2 * RELOAD_INTERVAL_MS);
        const socket = server.openTls();
        assert.equal(await reply(socket), "hi");
        return socket.getPeerCertificate().subject.CN;
      };
      const old = server.openTls();
      await reply(old);
      const expiryMs = server.counts.certificateExpiryMs;
      copyFileSync(second.certPath, first.certPath);
      const lines = await logged(async () => assert.equal(await nameAfterReload(), "first"));
      assert.match(lines.join("\n"), /^keeping the old certificates: the key .* does not belong .*$/);
      copyFileSync(second.keyPath, first.keyPath);
      assert.equal(await nameAfterReload(), "second");
      assert.ok(server.counts.certificateExpiryMs > expiryMs);
      old.write("still");
      assert.equal(await reply(old), "still");
    }),
);

opensslTest(
  "a session can be resumed, but not after its authority was removed",
  () =>
    withAuthority(async (ca) => {
      const middle = new Authority(ca.directory, "middle", ca);
      const { certPath, keyPath } = middle.issue("client");
      await using server = await echoServer({ tls: { clientAuth: "require", trustCertPath: ca.certPath } });
      const session = join(ca.directory, "session");
      const own = ["-cert", certPath, "-key", keyPath, "-cert_chain", middle.certPath];
      assert.ok(await echoesToOpenssl(server.port, ...own, "-sess_out", session));
      assert.ok(await echoesToOpenssl(server.port, "-sess_in", session));
      copyFileSync(new Authority(ca.directory, "other").certPath, ca.certPath);
      server.clock.advance(RELOAD_INTERVAL_MS);
      assert.ok(!await echoesToOpenssl(server.port, "-sess_in", session));
    }),
);

opensslTest(
  "the files of Apache's guide work on Bun, and Deno says why not",
  () =>
    withAuthority(async (ca) => {
      const plain = ca.issueByRequest("old", { isVersion1: true });
      const trustCertPath = ca.certPath;
      const own = { ...plain, trustCertPath, keyPath: join(ca.directory, "rc4.key"), keyPassword: "pw12" };
      const cipher = ["-v1", "PBE-SHA1-RC4-128", "-provider", "legacy", "-provider", "default"];
      openssl(
        "pkcs8",
        "-topk8",
        ...cipher,
        "-in",
        plain.keyPath,
        "-out",
        own.keyPath,
        "-passout",
        "pass:pw12",
      );
      if (runtimeName === "bun") {
        await using server = await echoServer({ tls: { ...own, clientAuth: "require" } });
        return assert.equal(await server.ask(own), "hi");
      }
      assert.throws(() => new CertificateFiles(own), /convert it with openssl/);
      await using server = await echoServer({ tls: plain });
      assert.equal(await server.ask(ANY_SERVER), "hi");
      assert.match(await server.ask({ trustCertPath }), /Deno can't verify X.509 version 1/);
    }),
);

test("versions and cipher suites can be limited", async () => {
  await using modern = await echoServer({ tls: { protocols: ["TLSv1.3"] } });
  assert.equal(await modern.ask({ ...ANY_SERVER, protocols: ["TLSv1.2"] }), "closed");
  const aes = ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384"];
  if (runtimeName === "deno") return assert.throws(() => connector({ ciphers: aes }), /Deno can't limit/);
  assert.equal(await modern.ask({ ...ANY_SERVER, ciphers: aes }), "hi");
  const suites = ["128_GCM_SHA256", "256_GCM_SHA384"].map((end) => `TLS_ECDHE_ECDSA_WITH_AES_${end}`);
  await using both = await echoServer({ tls: { ciphers: suites } });
  const socket = both.openTls();
  assert.deepEqual([await reply(socket), socket.getProtocol()], ["hi", "TLSv1.2"]);
  for (const [own, other] of [suites, suites.toReversed()]) {
    await using narrow = await echoServer({ tls: { ciphers: [own] } });
    assert.equal(await narrow.ask(ANY_SERVER), "hi", own);
    assert.equal(await narrow.ask({ ...ANY_SERVER, ciphers: [other] }), "closed");
  }
});

opensslTest("unusable files are named", () =>
  withAuthority(async (ca) => {
    const own = ca.issue("own");
    const [keyPath, half] = [join(ca.directory, "encrypted.key"), join(ca.directory, "half.pem")];
    openssl(
      "pkcs8",
      "-topk8",
      "-v2",
      "aes-256-cbc",
      "-in",
      own.keyPath,
      "-out",
      keyPath,
      "-passout",
      "pass:pw12",
    );
    writeFileSync(half, readFileSync(own.certPath, "utf8").repeat(2).slice(0, -100));
    for (
      const [paths, problem] of [
        [{ certPath: `${half}x` }, /certificate file .*half.pemx: no such file/],
        [{ certPath: half }, /certificate 2 in .*half.pem is damaged/],
        [{ trustCertPath: keyPath }, /encrypted.key contains no PEM certificate/],
        [{ keyPath: half }, /half.pem contains no PEM private key/],
        [{ keyPath: undefined }, /needs both/],
        [{ keyPath }, /no password is given/],
        [{ keyPath, keyPassword: "wrong" }, /check the password/],
      ] as const
    ) assert.throws(() => new CertificateFiles({ ...own, ...paths }), problem);
    await using server = await echoServer({ tls: { ...own, keyPath, keyPassword: "pw12" } });
    assert.equal(await server.ask({ trustCertPath: ca.certPath }), "hi");
  }));

test("silent connections and stalled handshakes are closed at their deadlines", async () => {
  await using server = await echoServer({ silentTimeoutMs: 2 * HANDSHAKE_TIMEOUT_MS });
  const [silent, ...stalled] = [undefined, "\x16\x03\x01", "PROX"].map((bytes) => reply(server.open(bytes)));
  await until(() => server.counts.pending.handshake === 2 && server.acceptor.pending === 3);
  await turns(3);
  server.clock.advance(HANDSHAKE_TIMEOUT_MS);
  assert.deepEqual([await Promise.all(stalled), server.refused()], [["closed", "closed"], { stalled: 2 }]);
  server.clock.advance(HANDSHAKE_TIMEOUT_MS);
  assert.deepEqual([await silent, server.refused()], ["closed", { silent: 1, stalled: 2 }]);
});

test("at a limit the oldest pending connection makes room", async () => {
  await using server = await echoServer({ maxSilent: 1, maxHandshakes: 1 });
  const stalled = reply(server.open("\x16"));
  await until(() => server.counts.pending.handshake === 1);
  const silent = reply(server.open());
  await until(() => server.acceptor.pending === 2);
  assert.deepEqual([await server.ask(ANY_SERVER), await stalled, await silent], ["hi", "closed", "closed"]);
  assert.deepEqual(server.refused(), { overload: 2 });
});

test("a peer that leaves or sends garbage is forgotten before its deadline", async () => {
  await using server = await echoServer();
  const leaving = [server.open(), server.open("\x16\x03\x01")];
  await until(() => server.counts.pending.handshake === 1 && server.acceptor.pending === 2);
  await turns(3);
  for (const socket of leaving) socket.end();
  await until(() => server.acceptor.pending === 0);
  const lines = await logged(async () => {
    for (let count = 0; count < 3; count++) await reply(server.open("\x16\x03\x01\x00\x05\x63\x00\x00\x01x"));
    await until(() => server.acceptor.pending === 0);
  });
  assert.deepEqual(server.refused(), { handshake: 3 });
  assert.match(lines.join("\n"), /^closed a connection from 127.0.0.1: the TLS handshake failed.*$/);
});

test("a damaged record closes an established connection", async () => {
  await using server = await echoServer();
  const upstream = server.open().on("error", () => {});
  using proxy = await relay((client) => client.pipe(upstream).pipe(client));
  assert.equal(await reply(server.openTls({ port: proxy.port })), "hi");
  // The client must not see the alert, or it would close the connection itself.
  upstream.unpipe().resume().write(`\x17\x03\x03\x00\x20${"x".repeat(32)}`);
  await until(() => upstream.destroyed);
});

test("a trusted proxy names the client, even byte by byte", async () => {
  await using server = await echoServer({ trustedProxies: ["2001:db8::/32", "127.0.0.0/8"] });
  const ipv6 = `20010db8${"0".repeat(23)}7`;
  for (
    const [header, source] of [
      [V1, "192.0.2.7"],
      ["PROXY TCP6 2001:db8::7 ::1 4711 10911\r\n", "2001:db8::7"],
      ["PROXY UNKNOWN\r\n", undefined],
      [v2("21 11 0010 c0000207 c0000201 1267 2a9f 04000100"), "192.0.2.7"],
      [v2(`21 21 0024 ${ipv6} ${ipv6} 1267 2a9f`), "2001:db8::7"],
      [v2("20 11 000c c0000207 c0000201 1267 2a9f"), undefined],
    ] as const
  ) {
    const bytes = Buffer.concat([Buffer.from(header), Buffer.from("!")]);
    for (const step of [1, bytes.length]) {
      const socket = server.open();
      for (let at = 0; at < bytes.length; at += step, await turns(2)) {
        socket.write(bytes.subarray(at, at + step));
      }
      assert.equal(await reply(socket), "!");
      const expected = source ? { host: source, port: 4711 } : { host, port: socket.localPort };
      assert.deepEqual(server.accepted.at(-1)!.remote, expected);
    }
  }
});

test("TLS may follow a PROXY header in the same packet", async () => {
  await using server = await echoServer({ trustedProxies: [host], tls: { mode: "enforcing" } });
  using proxy = await relay((client) => {
    client.once("data", (hello) => {
      client.pipe(server.open(Buffer.concat([Buffer.from(V1), hello]))).pipe(client);
    });
  });
  const answer = await reply(server.openTls({ port: proxy.port }));
  assert.deepEqual([answer, server.accepted[0].remote], ["hi", { host: "192.0.2.7", port: 4711 }]);
});

test("a PROXY header is refused from strangers, twice over, or malformed", async () => {
  for (const trustedProxies of [undefined, ["127.0.0.2", "192.0.2.0/24"]]) {
    await using server = await echoServer({ trustedProxies });
    assert.deepEqual([await reply(server.open(`${V1}hi`)), server.refused()], ["closed", {
      proxy_header: 1,
    }]);
  }
  await using server = await echoServer({ trustedProxies: [host] });
  const headers = [
    `PROXY UNKNOWN\r\n${V1}`,
    V1.replace(".7", ".777"),
    V1.replace("4711", "65536"),
    `PROXY ${"x".repeat(200)}`,
    v2("21 11 0004 c0000207"),
    v2("21 11 ffff"),
    v2("31 11 0000"),
  ];
  for (const header of headers) assert.equal(await reply(server.open(header)), "closed");
  assert.deepEqual(server.refused(), { proxy_header: headers.length });
});
