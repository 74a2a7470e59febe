// SPDX-License-Identifier: Apache-2.0
/** `containers.ts compose|kubernetes` runs the command lines of a file in conf/ on three machines, and loses one. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parse, parseAllDocuments } from "yaml";
import { eventually } from "../../../harness/until.ts";
import { PATIENCE_MS } from "../../../harness/processes/child.ts";
import { exitOnSignals, Network } from "../network.ts";
import { spawnOn } from "../server.ts";
import { conf, type Container, ContainerHost } from "./container_host.ts";

exitOnSignals();
const { hosts } = await Network.enter(fileURLToPath(import.meta.url));
const isCompose = process.argv[2] === "compose";
const site = new ContainerHost(hosts, isCompose ? "compose" : "kubernetes");
const containers = isCompose ? await services() : await pods();
const running = new Map(containers.map((container) => [container, site.start(container)]));

const patiently = (condition: () => Promise<boolean>) =>
  eventually(() => setTimeout(500).then(condition), PATIENCE_MS);
const succeeds = async (...args: string[]) => (await site.asAdministrator(...args)).status === 0;

await patiently(async () => (await site.members()).inSync === 3);
for (const { machine, probes } of containers) {
  for (const probe of probes) {
    await patiently(async () => (await fetch(`http://${hosts[machine].ip}:${probe}`)).ok);
  }
}
await patiently(() => succeeds("topic", "create", "orders"));
await patiently(() => succeeds("message", "send", "orders", "order-before"));
await refusesStrangers();

const { master } = await site.members();
const lost = containers.filter(({ name, machine }) => [name, hosts[machine].ip].includes(master))[0].machine;
await Promise.all(
  containers.filter(({ machine }) => machine === lost).map((one) => running.get(one)!.kill()),
);
await patiently(() => succeeds("message", "send", "orders", "order-after"));
const { out } = await site.asAdministrator("message", "tail", "orders", "--count", "99");
assert.match(out, /order-before[^]*order-after/);

// A pod returns with its volume, but at another address.
const returning = containers.find(({ name, machine }) => machine === lost && name.includes("broker"))!;
const ip = isCompose ? hosts[lost].ip : hosts[lost].ip.replace(/\d+$/, "77");
if (!isCompose) await spawnOn(hosts[lost], "ip", ["ip", "address", "add", `${ip}/24`, "dev", "eth0"]).ended;
running.set(returning, site.start(returning, ip));
await patiently(async () => (await site.members()).inSync === 3);
assert.equal((await site.members()).count, 3);
await Promise.all([...running.values()].map((child) => child.kill()));
process.exit(0);

async function refusesStrangers(): Promise<void> {
  for (const tls of [[], ["--tls-ca", join(site.secrets, "ca.pem")]]) {
    assert.equal((await site.run("topic", "list", "-n", site.nameServers, ...tls)).status, 1);
  }
  await assert.rejects(
    fetch(`http://${hosts[0].ip}:2379/version`).then((response) => assert.ok(response.ok)),
  );
  // Any other finding would be a port that is open or plain.
  const { out } = await site.asAdministrator("doctor");
  const findings = out.split("\n").filter((line) => /^(warning|problem) +security/.test(line));
  assert.ok(findings.length > 0, out);
  assert.deepEqual(findings.filter((line) => !line.includes("metrics port")), []);
}

async function services(): Promise<Container[]> {
  const { secrets, ...servers } = parse(readFileSync(conf("docker/failover.yml"), "utf8")).services;
  const commandOf = ({ command, volumes }): string[] =>
    volumes.map((one) => one.source ? [join(one.source, one.volume.subpath), one.target] : one.split(":"))
      .reduce(
        (words: string[], [name, path]) =>
          words.map((word) => word.replace(new RegExp(`(?<=^|=)${path}`), join(site.home, name))),
        command,
      );
  assert.equal((await site.run(...commandOf(secrets))).status, 0);
  return Object.keys(servers).map((name) => ({
    name,
    machine: Number(name.at(-1)) - 1,
    commandAt: () => commandOf(servers[name]),
    probes: [],
  }));
}

async function pods(): Promise<Container[]> {
  assert.equal((await site.run("cluster", "secrets", site.secrets, "kubernetes")).status, 0);
  const mounted = join(site.secrets, "mounted");
  const objects = parseAllDocuments(readFileSync(conf("kubernetes/failover.yaml"), "utf8"))
    .map((document) => document.toJS());
  const files = {
    ConfigMap: objects.find(({ kind }) => kind === "ConfigMap").data,
    Secret: Object.fromEntries(
      readdirSync(mounted).map((name) => [name, readFileSync(join(mounted, name), "utf8")]),
    ),
  };
  return objects.filter(({ kind }) => kind === "StatefulSet").flatMap(({ metadata, spec }) =>
    hosts.map((_, index) =>
      site.podOf(`${metadata.name}-${index}`, spec.template.spec, (kind) => files[kind])
    )
  );
}
