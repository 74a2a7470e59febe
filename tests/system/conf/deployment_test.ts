// SPDX-License-Identifier: Apache-2.0
/** The deployment files in conf/ are well-formed and refer to existing keys, metrics and paths. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { parseAllDocuments } from "yaml";
import { composeFile } from "../../../packaging/containers/compose.ts";
import { kubernetesFile } from "../../../packaging/containers/kubernetes.ts";
import { VERSION } from "../../../src/base/version.ts";
import { brokerKeys, loadBrokerConfiguration } from "../../../src/config/broker_config.ts";
import { sourceOfPairs } from "../../../src/config/sources.ts";
import { startTestCluster } from "../../harness/cluster.ts";
import { temporaryDirectory } from "../../harness/store.ts";

const CONF = join(dirname(fileURLToPath(import.meta.url)), "../../../conf");
const read = (path: string) => readFileSync(join(CONF, path), "utf8");

function yaml(path: string): unknown[] {
  return parseAllDocuments(read(path), { merge: true }).map((document) => {
    assert.deepEqual(document.errors, [], path);
    return document.toJS();
  });
}

/** Extracts the configuration file and the `--set` pairs from an `rmq broker` command line. */
function brokerOptions(args: readonly string[]): { file: string; pairs: string[] } {
  assert.equal(args[0], "broker");
  const file = args[args.indexOf("-c") + 1];
  const pairs = args.flatMap((arg, at) => args[at - 1] === "--set" ? [arg] : []);
  for (const pair of pairs) assert.ok(Object.hasOwn(brokerKeys, pair.split("=")[0]), pair);
  return { file, pairs };
}

/** Names of metrics in an expression. */
const metricsIn = (expression: string) => expression.match(/\b(rocketmq|rmq)_[a-z_]+/g) ?? [];

test("dashboards and alerts use only metrics that brokers export", async () => {
  const bucket = temporaryDirectory();
  const cluster = await startTestCluster(
    "metricsExporterType=PROM",
    "metricsPromExporterPort=0",
    "mqttPort=0",
    `tieredStoreUrl=${bucket.path}`,
  );
  let text: string;
  try {
    text = await (await fetch(`http://127.0.0.1:${cluster.broker.metricsPort}/metrics`)).text();
  } finally {
    await cluster.stop();
    bucket.remove();
  }
  const names = new Set(
    [...text.matchAll(/^# TYPE (\S+) (\S+)$/gm)].flatMap(([, name, type]) =>
      type === "histogram" ? [`${name}_bucket`, `${name}_sum`, `${name}_count`] : [name]
    ),
  );
  const dashboard = JSON.parse(read("grafana/rmq.json"));
  const panels = dashboard.panels.flatMap((panel: unknown) =>
    panel.targets.map((target: unknown) => target.expr)
  );
  const variables = dashboard.templating.list.map((variable: unknown) => variable.query.query ?? "");
  const [{ groups }] = yaml("prometheus/rmq-alerts.yml");
  const alerts = groups[0].rules.map((rule: unknown) => rule.expr);
  const asked = new Set([...panels, ...variables, ...alerts].flatMap(metricsIn));
  assert.ok(asked.has("rmq_tiered_up") && asked.size >= 12, [...asked].join());
  assert.deepEqual([...asked].filter((name) => !names.has(name)), []);
});

test("the broker-down alert uses the job name from docs/operate/metrics.md", () => {
  const [{ groups }] = yaml("prometheus/rmq-alerts.yml");
  const { expr } = groups[0].rules.find(({ alert }: { alert: string }) => alert === "RmqBrokerDown");
  const [, job] = /job="(.+)"/.exec(expr)!;
  const jobs = [...read("../docs/operate/metrics.md").matchAll(/job_name: (\S+)/g)].map(([, name]) => name);
  assert.deepEqual(new Set(jobs), new Set([job]));
});

test("every alert has a severity, a summary and a description", () => {
  const [{ groups }] = yaml("prometheus/rmq-alerts.yml");
  for (const { alert, expr, labels, annotations } of groups[0].rules) {
    assert.ok(expr && ["warning", "critical"].includes(labels.severity), alert);
    assert.ok(annotations.summary && annotations.description.length > 40, alert);
  }
});

test("docker compose starts brokers with existing files and keys", () => {
  const [{ services, volumes }] = yaml("docker/docker-compose.yml");
  const brokers = Object.entries<{ command: string[]; volumes?: string[]; image: string }>(services)
    .filter(([, { command }]) => command[0] === "broker");
  assert.equal(brokers.length, 4);
  // A volume belongs to root unless its directory exists in the image with another owner.
  const home = "/home/nonroot";
  assert.deepEqual(/^VOLUME (.+)$/m.exec(read("docker/Dockerfile"))?.[1], JSON.stringify([home]));
  for (const [name, { command, image, volumes: mounts }] of brokers) {
    assert.equal(image, `rmq:${VERSION}`);
    const { file, pairs } = brokerOptions(command);
    const path = join(CONF, file.replace(/^\/etc\/rmq\//, ""));
    const { configuration } = loadBrokerConfiguration({
      file: path,
      overriding: [sourceOfPairs("--set", pairs)],
    });
    assert.equal(configuration.settings.advertisedHost, name);
    assert.equal(mounts![0].split(":")[1], home);
    assert.equal(dirname(configuration.settings.storeDirectory), home);
    assert.ok(Object.hasOwn(volumes, mounts![0].split(":")[0]));
  }
});

test("the Kubernetes objects are consistent with each other", () => {
  const objects = yaml("kubernetes/rmq.yaml");
  const named = (kind: string, name: string) => {
    return objects.find((object) => object.kind === kind && object.metadata.name === name) ??
      assert.fail(name);
  };
  for (const { spec } of objects.filter(({ kind }) => kind === "StatefulSet")) {
    const service = named("Service", spec.serviceName);
    const { labels } = spec.template.metadata;
    assert.deepEqual(service.spec.selector, labels);
    assert.deepEqual(spec.selector.matchLabels, labels);
    const [{ ports }] = spec.template.spec.containers;
    assert.deepEqual(
      service.spec.ports.map((port: unknown) => [port.name, port.port]),
      ports.map((port: unknown) => [port.name, port.containerPort]),
    );
  }
  const broker = named("StatefulSet", "broker-a").spec.template.spec.containers[0];
  const { file, pairs } = brokerOptions(broker.args);
  assert.deepEqual(pairs, ["brokerIP1=$(POD_IP)", "brokerIP2=$(POD_IP)", "mqttPort=1883", "amqpPort=5672"]);
  const { data } = named("ConfigMap", "rmq-broker-a");
  for (const ordinal of [0, 1]) {
    const text: string =
      data[file.replace("/etc/rmq/sets/", "").replace("$(POD_NAME)", `broker-a-${ordinal}`)];
    const sources = [sourceOfPairs("file", text.trim().split("\n"))];
    const { configuration } = loadBrokerConfiguration({ overriding: sources });
    assert.equal(configuration.settings.storeDirectory, broker.volumeMounts[0].mountPath);
    assert.deepEqual(configuration.warnings, []);
  }
});

test("systemd units run existing commands and use readiness notification", () => {
  for (const name of readdirSync(join(CONF, "systemd"))) {
    const unit = read(`systemd/${name}`);
    const keys = new Map([...unit.matchAll(/^(\w+)=(.*)$/gm)].map(([, key, value]) => [key, value]));
    assert.match(
      keys.get("ExecStart")!,
      /^\/usr\/local\/bin\/rmq (namesrv|broker) -c \/etc\/rmq\/(namesrv|%i)\.properties$/,
    );
    assert.equal(keys.get("Type"), "notify");
    assert.equal(keys.get("NotifyAccess"), "all", "systemd-notify is a process of its own");
    // systemd leaves this directory owned by root, and the server could not replace a root-owned backup.
    assert.match(unit, /^# {3}chown -R rmq: \/etc\/rmq /m, "changes over the network are kept in its files");
    // The runtime compiles code while it runs.
    assert.equal(keys.get("MemoryDenyWriteExecute"), undefined);
  }
});

test("the npm package and the image have the program's version", () => {
  assert.equal(JSON.parse(read("../package.json")).version, VERSION);
  assert.ok(read("docker/Dockerfile").includes(`-t rmq:${VERSION} `));
});

test("one compose service builds the image, none pulls it, and each has a volume", () => {
  const services = Object.entries<unknown>(yaml("docker/docker-compose.yml")[0].services);
  assert.equal(services.filter(([, { build }]) => build).length, 1);
  for (const [name, { build, pull_policy, volumes }] of services) {
    assert.deepEqual([pull_policy, volumes], [build ? "build" : "never", [`${name}:/home/nonroot`]]);
  }
});

test("pods use the loaded image, and name servers keep their order configuration", () => {
  const sets = yaml("kubernetes/rmq.yaml").filter(({ kind }) => kind === "StatefulSet");
  for (const { spec } of sets) {
    const [{ image, imagePullPolicy, volumeMounts }] = spec.template.spec.containers;
    assert.deepEqual([image, imagePullPolicy], [`rmq:${VERSION}`, "IfNotPresent"]);
    assert.equal(volumeMounts[0].name, spec.volumeClaimTemplates[0].metadata.name);
  }
  const [{ args, volumeMounts }] = sets[0].spec.template.spec.containers;
  assert.ok(args.includes(`kvConfigPath=${volumeMounts[0].mountPath}/kvConfig.json`));
});

test("the dashboard labels each percentile as what it is", () => {
  const found = [...read("grafana/rmq.json").matchAll(/histogram_quantile\(([\d.]+),.*\n.*"p([\d.]+)"/g)];
  assert.ok(found.length >= 2);
  for (const [, quantile, label] of found) assert.equal(Number(label), Number(quantile) * 100);
});

test("containers serve gRPC clients", () => {
  assert.match(read("docker/Dockerfile"), /^EXPOSE .*\b8081\b/m);
  const services = Object.values<unknown>(yaml("docker/docker-compose.yml")[0].services);
  const [pod] = yaml("kubernetes/rmq.yaml").at(-1).spec.template.spec.containers;
  for (const args of [pod.args, ...services.map(({ command }) => command)]) {
    assert.equal(args.includes("--enable-proxy"), args[0] === "broker", args.join(" "));
  }
  assert.ok(pod.ports.some(({ containerPort }) => containerPort === 8081));
});

test("the files with failover are what the templates of `cluster init` give; run `deno task docs`", () => {
  assert.equal(read("docker/failover.yml"), composeFile());
  assert.equal(read("kubernetes/failover.yaml"), kubernetesFile());
});
