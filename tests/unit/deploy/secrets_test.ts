// SPDX-License-Identifier: Apache-2.0
/** When a secret or a certificate is kept, made anew or missed. Two authorities serve all cases. */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { hostCertificate } from "../../../src/deploy/certificates.ts";
import { readGivenFiles } from "../../../src/deploy/given_files.ts";
import { promoteAuthorities } from "../../../src/cli/admin/cluster/rotate.ts";
import { newAuthorityCertificate, newKey, Secrets, writeSecret } from "../../../src/deploy/secrets.ts";
import { type Folder, inFolder } from "./folder.ts";
import { siteWith } from "./sites.ts";

const [HOUR_MS, DAY_MS] = [3_600_000, 86_400_000];
const [CURRENT, NEXT] = await Promise.all(["current", "next"].map(async (title) => {
  const key = newKey();
  return { key, cert: await newAuthorityCertificate(title, key) };
}));
const HOST_KEY = newKey();
/** Certificates count whole seconds. */
const NOT_AFTER = new Date(Math.floor(Date.now() / 1000) * 1000 + 30 * DAY_MS);
const HOST_CERT = await hostCertificate(CURRENT, ["a", "10.0.0.1"], HOST_KEY, NOT_AFTER);

/** The secrets of a cluster that has been generated before. */
function secretsIn({ path }: Folder, files: Record<string, string>): Secrets {
  rmSync(path, { recursive: true, force: true });
  for (const [name, content] of Object.entries({ "a.server.key": HOST_KEY, ...files })) {
    writeSecret(path, name, content);
  }
  writeFileSync(join(path, "ca.pem"), "");
  return new Secrets(path);
}

const OF_CURRENT = { "ca.pem": CURRENT.cert, "ca.key": CURRENT.key };
const OF_NEXT = { "ca.next.pem": NEXT.cert, "ca.next.key": NEXT.key };

test("a host's certificate serves both ends of a connection, issues no others, and allows for a slow clock", () => {
  const [host, authority] = [HOST_CERT, CURRENT.cert].map((pem) => new X509Certificate(pem));
  assert.deepEqual([host.ca, authority.ca], [false, true]);
  // These are serverAuth and clientAuth in DER. The runtimes differ in what `keyUsage` lists.
  for (const usage of ["2b06010505070301", "2b06010505070302"]) {
    assert.ok(host.raw.toString("hex").includes(usage));
  }
  assert.equal(host.subjectAltName, "DNS:a, IP Address:10.0.0.1");
  assert.equal(Math.round((Date.now() - Date.parse(host.validFrom)) / DAY_MS), 1);
  assert.equal(Math.round((Date.parse(authority.validTo) - Date.now()) / DAY_MS), 20 * 365);
});

test(
  "an empty secret is never replaced, and an authority's key must fit its certificate",
  inFolder(async (folder) => {
    writeSecret(folder.path, "inner.secret", " \n");
    await assert.rejects(new Secrets(folder.path).shared("inner.secret", () => "new"), /is missing or empty/);
    await assert.rejects(
      secretsIn(folder, { ...OF_CURRENT, "ca.key": NEXT.key }).authority("ca", ""),
      /is not the certificate of ca\.key/,
    );
  }),
);

test(
  "the next authority is trusted at once, and issues only if the current one has lost its key",
  inFolder(async (folder) => {
    const authorityWith = (files: Record<string, string>) => secretsIn(folder, files).authority("ca", "");
    const { trusted, issuer } = await authorityWith({ ...OF_CURRENT, ...OF_NEXT, "ca.former.pem": "former" });
    assert.deepEqual([trusted, issuer], [`${CURRENT.cert}${NEXT.cert}former`, CURRENT]);
    assert.deepEqual((await authorityWith({ "ca.pem": CURRENT.cert, ...OF_NEXT })).issuer, NEXT);
    assert.equal(
      (await authorityWith({ "ca.pem": CURRENT.cert, "ca.next.pem": NEXT.cert })).issuer,
      undefined,
    );
  }),
);

test(
  "a certificate is kept while its key, names, end and authority are right",
  inFolder(async (folder) => {
    const isKept = (changes: object, authority = {}) =>
      secretsIn(folder, {}).identity("a.server.key", {
        name: "ca",
        cert: CURRENT.cert,
        trusted: "",
        issuer: undefined,
        ...authority,
      }, {
        names: ["10.0.0.1", "a"],
        notAfter: NOT_AFTER,
        known: HOST_CERT,
        ...changes,
      }).then(
        ({ cert }) => cert === HOST_CERT,
        ({ message }) => (assert.match(message, /needs a new certificate/), false),
      );
    assert.deepEqual([
      await isKept({}),
      await isKept({}, { cert: NEXT.cert, issuer: CURRENT }),
      await isKept({}, { cert: NEXT.cert }),
    ], [true, true, false]);
    const changes = [
      { names: ["a"] },
      { names: ["a", "10.0.0.2"] },
      { notAfter: new Date(+NOT_AFTER + 1000) },
      { known: CURRENT.cert },
      { known: "damaged" },
    ];
    for (const change of changes) assert.equal(await isKept(change), false, JSON.stringify(change));
  }),
);

test(
  "a certificate can't outlast its authority",
  inFolder(async (folder) => {
    const secrets = secretsIn(folder, OF_CURRENT);
    const authority = await secrets.authority("ca", "");
    const endMs = Date.parse(new X509Certificate(CURRENT.cert).validTo);
    const until = (ms: number) =>
      secrets.identity("a.server.key", authority, { names: ["a"], notAfter: new Date(ms), known: undefined });
    assert.equal(Date.parse(new X509Certificate((await until(endMs)).cert).validTo), endMs);
    await assert.rejects(until(endMs + 1000), /must lie between today and/);
  }),
);

test(
  "the promotion of an authority can be repeated from any point, and drops only the keys under it",
  inFolder(async (folder) => {
    const promoted = { "ca.pem": NEXT.cert, "ca.key": NEXT.key, "ca.former.pem": CURRENT.cert };
    const points = [{ ...OF_CURRENT, ...OF_NEXT }, {
      ...OF_CURRENT,
      ...OF_NEXT,
      "ca.former.pem": CURRENT.cert,
    }, { ...promoted, "ca.next.pem": NEXT.cert }];
    for (const files of points) {
      secretsIn(folder, { ...files, "a.etcd.key": "kept" });
      promoteAuthorities(folder.path);
      const left = readdirSync(join(folder.path, "secrets")).map((
        name,
      ) => [name, folder.read(`secrets/${name}`)]);
      assert.deepEqual(Object.fromEntries(left), { ...promoted, "a.etcd.key": "kept" });
    }
  }),
);

test(
  "the operator's certificate must be valid today, and have an unbroken chain to a given authority",
  inFolder(async ({ home }) => {
    const check = (chain: string, trusted: string) => {
      const files = { certFile: chain, keyFile: HOST_KEY, caFile: trusted };
      for (const [name, content] of Object.entries(files)) writeFileSync(join(home, name), content);
      const certificates = Object.fromEntries(Object.keys(files).map((name) => [name, join(home, name)]));
      assert.equal(readGivenFiles(siteWith({ certificates }), "a")["own.pem"], chain);
    };
    check(HOST_CERT, NEXT.cert + CURRENT.cert);
    check(HOST_CERT, HOST_CERT);
    assert.throws(() => check(HOST_CERT + NEXT.cert, NEXT.cert), /was not issued by an authority in caFile/);
    const intermediate = await hostCertificate(NEXT, ["intermediate"], CURRENT.key, NOT_AFTER);
    check(HOST_CERT + intermediate, NEXT.cert);
    const expired = await hostCertificate(CURRENT, ["a"], HOST_KEY, new Date(Date.now() - HOUR_MS));
    assert.throws(() => check(expired, CURRENT.cert), /certificates\.certFile of a is valid only from/);
  }),
);
