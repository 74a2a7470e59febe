// SPDX-License-Identifier: Apache-2.0
/** The files and units of the mirrors in a description. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Document } from "yaml";
import { hostListsOf } from "../../../src/deploy/description.ts";
import { givenFilesOf } from "../../../src/deploy/given_files.ts";
import { isMirrorUnit, mirrorOfFile } from "../../../src/deploy/mirrors.ts";
import { configurationOf } from "../../../src/deploy/server_settings.ts";
import { argumentsOf, serversOf, serversOn } from "../../../src/deploy/servers.ts";
import { localSite } from "../../../src/deploy/site.ts";
import { MIN_MIRROR_BYTES_PER_SECOND } from "../../../src/protocol/bodies/mirror.ts";
import { MIRROR, SET, siteWith } from "./sites.ts";

const SECURED = {
  accessKey: "reader",
  secretKeyFile: "/k/secret",
  caFile: "/k/ca",
  certFile: "/k/cert",
  keyFile: "/k/key",
};

function mirrorWith(changes: object) {
  const site = siteWith({ mirrors: [{ ...MIRROR, ...changes }] });
  return [site, serversOn(site, "b").at(-1)!] as const;
}

function contextsWith(changes: object) {
  const passwords = { admin: "of admin", inner: "of inner", innerUser: "inner-2", etcd: undefined };
  return JSON.parse(configurationOf(...mirrorWith(changes), passwords)).contexts;
}

test("a mirror signs at its source with the given account, and at its target as the servers' own user", () => {
  assert.deepEqual(contextsWith(SECURED), {
    east: {
      "namesrv": "e1:9876;e2:9876",
      "access-key": "reader",
      "secret-key-file": "/etc/rmq/prod/east.mirror.source.secret",
      "tls-ca": "/etc/rmq/prod/east.mirror.ca.pem",
      "tls-cert": "/etc/rmq/prod/east.mirror.pem",
      "tls-key": "/etc/rmq/prod/east.mirror.key",
      "tls-verify": "name",
    },
    prod: {
      "namesrv": "a:9876;b:9876;c:9876",
      "access-key": "inner-2",
      "secret-key-file": "/etc/rmq/prod/east.mirror.inner.secret",
      "tls-ca": "/etc/rmq/prod/ca.pem",
      "tls-verify": "name",
    },
  });
  assert.deepEqual(contextsWith({}).east, { namesrv: "e1:9876;e2:9876" });
});

test("a mirror with any certificate verifies its source's name, unless it is told otherwise", () => {
  const cases = [
    { caFile: "ca" },
    { certFile: "cert", keyFile: "key" },
    { caFile: "ca", tlsVerify: "chain" },
    { tlsVerify: "none" },
  ];
  assert.deepEqual(cases.map((changes) => contextsWith(changes).east["tls-verify"]), [
    "name",
    "name",
    "chain",
    "none",
  ]);
});

test("a mirror runs with its topics and its limit", () => {
  const line =
    "mirror run --contexts /etc/rmq/prod/east.mirror.json --from east --to prod --topics=orders,pay*";
  assert.equal(argumentsOf(...mirrorWith({})).join(" "), line);
  assert.equal(
    argumentsOf(...mirrorWith({ maxBytesPerSecond: MIN_MIRROR_BYTES_PER_SECOND })).join(" "),
    `${line} --max-bytes-per-second ${MIN_MIRROR_BYTES_PER_SECOND}`,
  );
});

test("only the hosts of a mirror get the keys of its source, and a trial runs no mirror", () => {
  const site = siteWith({ mirrors: [{ ...MIRROR, from: "west", hosts: ["a"] }, { ...MIRROR, ...SECURED }] });
  assert.deepEqual(givenFilesOf(site, "a"), []);
  assert.deepEqual(givenFilesOf(site, "b").map(({ key, name, path }) => `${key} ${name} ${path}`), [
    "mirrors.1.secretKeyFile east.mirror.source.secret /k/secret",
    "mirrors.1.caFile east.mirror.ca.pem /k/ca",
    "mirrors.1.certFile east.mirror.pem /k/cert",
    "mirrors.1.keyFile east.mirror.key /k/key",
  ]);
  assert.deepEqual(
    serversOf(localSite("/tmp/prod", site.description, 20_000)).filter(({ source }) => source),
    [],
  );
});

test("the files and units of a set that is named mirror are not taken for a mirror's", () => {
  const files = [
    "east.mirror.json",
    "mirror.properties",
    "a.b.mirror.json",
    "east.mirrors.json",
    "east.mirror",
  ];
  assert.deepEqual(files.map(mirrorOfFile), ["east.mirror", undefined, undefined, undefined, undefined]);
  const units = ["east.mirror.service", "mirror.service", "east.mirror.service.new", "a.b.mirror.service"];
  assert.deepEqual(units.filter((unit) => isMirrorUnit(`rmq-prod.${unit}`)), ["east.mirror.service"]);
});

test("a mirror that can't work is refused", () => {
  const cases: [object, RegExp][] = [
    [{ secretKeyFile: "secret" }, /needs both accessKey and secretKeyFile/],
    [{ certFile: "cert" }, /needs both certFile and keyFile/],
    [{ keyFile: "key" }, /needs both certFile and keyFile/],
    [{ topics: [] }, /must name a topic/],
    [{ nameServers: [] }, /must name a name server/],
    [{ nameServers: ["e1"] }, /must be host:port/],
    [{ tlsVerify: "yes" }, /must be name, chain or none/],
    [{ maxBytesPerSecond: MIN_MIRROR_BYTES_PER_SECOND - 1 }, /maxBytesPerSecond must be at least/],
  ];
  for (const [changes, error] of cases) assert.throws(() => mirrorWith(changes), error);
  assert.throws(() => siteWith({ mirrors: [MIRROR, MIRROR] }), /the name east is taken/);
});

test("a host is replaced or removed in the lists of mirrors too", () => {
  const listsOf = (data: object) => hostListsOf(new Document(data)).map((path) => path.join("."));
  assert.deepEqual(listsOf({ sets: [SET, SET], mirrors: [MIRROR] }), [
    "hosts",
    "sets.0.hosts",
    "sets.1.hosts",
    "mirrors.0.hosts",
  ]);
  assert.deepEqual(listsOf({ sets: [SET] }), ["hosts", "sets.0.hosts"]);
});
