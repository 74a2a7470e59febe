// SPDX-License-Identifier: Apache-2.0
/** What a description may say, and the units and addresses that follow from it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { saveContext } from "../../../src/cli/admin/cluster/save_context.ts";
import { readContexts } from "../../../src/cli/admin/contexts.ts";
import { accessFacts } from "../../../src/deploy/administrator.ts";
import { addressOf, portsOf } from "../../../src/deploy/description.ts";
import type { HostState } from "../../../src/deploy/host_state.ts";
import { filledHosts, newSets, unusedSet } from "../../../src/deploy/placement.ts";
import { isRecentEtcd } from "../../../src/deploy/programs.ts";
import { stakesOf } from "../../../src/deploy/refusals.ts";
import { removalOf } from "../../../src/cli/admin/cluster/remove.ts";
import { unitsInStopOrder } from "../../../src/deploy/retire.ts";
import { isInnerUser } from "../../../src/deploy/secrets.ts";
import { isAmong, serversOf, serversOn, titleOf } from "../../../src/deploy/servers.ts";
import { localSite } from "../../../src/deploy/site.ts";
import { backupUnitsOf, catchUpUnitOf, unitOf } from "../../../src/deploy/units.ts";
import { inFolder } from "./folder.ts";
import { HOSTS, SET, siteWith } from "./sites.ts";

const PAIR = { layout: "2m-2s-sync", nameServers: ["a"], sets: [{ ...SET, hosts: ["b", "c"] }] };
const S3 = { location: "s3://bucket/prod", endpoint: "https://s3.example", credentialsFile: "keys" };
const CERTIFICATES = { caFile: "ca", certFile: "cert", keyFile: "key" };
const linesOf = (unit: string, keys: string) => unit.match(RegExp(`^(${keys})=.*`, "gm"));

test("a description that can't work is refused with its key and the reason", () => {
  const cases: [Record<string, unknown>, string][] = [
    [{ name: undefined }, "name is missing"],
    [{ name: "a.b" }, 'name must be 1 to 40 letters, digits, _ and -: "a.b"'],
    [{ name: "x".repeat(41) }, "name must be 1 to 40"],
    [{ name: "-x" }, "name must be 1 to 40"],
    [{ name: 5 }, "name has the wrong type"],
    [{ nmae: "x" }, "nmae is not a known key"],
    [{ hosts: [...HOSTS, "A"] }, "hosts names a host twice"],
    ...["-o", "a.", "fe80::1%eth0", "a:1", `${"x.".repeat(100)}x`].map((
      host,
    ): typeof cases[0] => [{ hosts: [host] }, "hosts.0 must be an IP"]),
    [{ hosts: ["a", "b"] }, "c has a server, but is not in hosts"],
    [{ sets: [{ ...SET, hosts: ["a", "b", "d"] }] }, "d has a server"],
    [{ sets: [{ ...SET, name: "etcd" }] }, "the name etcd is taken"],
    [{ sets: [SET, SET] }, "the name broker-a is taken"],
    [{ sets: [{ ...SET, hosts: ["a", "b"] }] }, "broker-a has 2 of the 3 hosts"],
    [{ ...PAIR, layout: "2m-noslave" }, "broker-a has 2 hosts, but the layout 2m-noslave has no slaves"],
    [{ sets: [{ ...SET, port: 1025 }] }, "sets.0.port must be a port from 1026 to 65534"],
    ...[10909, 10910, 10912].map((
      mqttPort,
    ): typeof cases[0] => [
      { sets: [{ ...SET, mqttPort }] },
      `broker-a and broker-a both need a:${mqttPort}`,
    ]),
    [{ ports: { etcdPeer: 5558 } }, "namesrv and etcd both need a:5558"],
    [{ catalogSet: "broker-b" }, "catalogSet names broker-b, which is not in sets"],
    [{ ...PAIR, etcd: { endpoints: ["http://e"] } }, "the layout 2m-2s-sync does not use etcd"],
    [{ nameServers: ["a", "b"] }, "etcd needs three hosts"],
    [{ backup: { ...S3, endpoint: undefined } }, "a backup to S3 needs"],
    [{ backup: { ...S3, credentialsFile: undefined } }, "a backup to S3 needs"],
    ...["backups/x", "s3://"].map((
      location,
    ): typeof cases[0] => [{ backup: { location } }, "backup.location must be an absolute path"]),
    ...["999ms", "often"].map((
      every,
    ): typeof cases[0] => [{ backup: { location: "/b", every } }, "backup.every must be a time"]),
    ...["data/x", "/a,b"].map((
      data,
    ): typeof cases[0] => [
      { directories: { data } },
      "directories.data must be an absolute path without a comma",
    ]),
    [{ directories: { data: "/a\nb" } }, "directories.data must be one line"],
    [{ certificates: CERTIFICATES, certificateNames: ["lb"] }, "certificateNames has no effect"],
  ];
  for (const [changes, start] of cases) {
    assert.throws(
      () => siteWith(changes),
      ({ message }: Error) => message.startsWith(`the test: ${start}`),
      start,
    );
  }
  siteWith({
    name: "x".repeat(40),
    backup: { ...S3, every: "1s" },
    catalogSet: "broker-a",
    certificates: CERTIFICATES,
  });
  siteWith({ nameServers: ["a"], etcd: { endpoints: ["http://e"] } });
});

test("only the servers of a layout take ports", () => {
  const portsOn = (changes: Record<string, unknown>) =>
    portsOf(siteWith(changes).description).filter(({ host, server }) => host === "a" && server !== "broker-a")
      .map(({ port }) => port);
  assert.deepEqual(portsOn({}), [9876, 8876, 9878, 5558, 9879, 9880]);
  assert.deepEqual(portsOn({ etcd: { endpoints: ["http://e"] } }), [9876, 8876, 9878, 5558]);
  assert.deepEqual(portsOn(PAIR), [9876, 8876]);
});

test("clients are told the ports of the protocols that some set serves", () => {
  const second = {
    name: "broker-b",
    hosts: HOSTS,
    port: 10921,
    grpcPort: 8082,
    metricsPort: 5567,
    mqttPort: 1883,
  };
  const facts = new Map(accessFacts(siteWith({ sets: [SET, second] })));
  assert.deepEqual([...facts.keys()], [
    "Name servers",
    "gRPC",
    "MQTT",
    "Console",
    "Authority",
    "User",
    "Commands",
  ]);
  assert.deepEqual(["MQTT", "Commands"].map((key) => facts.get(key)), [
    "a:1883;b:1883;c:1883",
    "rmq doctor --context prod",
  ]);
  assert.equal(
    new Map(accessFacts(siteWith({ sets: [{ ...SET, amqpPort: 5672 }] }))).get("JMS"),
    "a:5672;b:5672;c:5672",
  );
});

test("a trial has its own ports, and nothing that reaches the real cluster", () => {
  const brokerSettings = { tieredStoreUrl: "s3://real", fileReservedTime: 1 };
  const { description } = siteWith({ backup: S3, brokerSettings, etcd: { endpoints: ["http://e"] } });
  const trial = localSite("/tmp/prod", description, 20_000);
  assert.deepEqual(
    portsOf(trial.description).map(({ host, port }, at) => trial.port(host, port) - at),
    Array(36).fill(20_000),
  );
  const { backup, etcd, brokerSettings: kept } = trial.description;
  assert.deepEqual([backup, etcd, kept, trial.isLocal], [
    undefined,
    undefined,
    { fileReservedTime: "1" },
    true,
  ]);
  assert.throws(() => localSite("/tmp/a,b", description, 20_000), /has a comma/);
});

test("units quote paths for systemd, and let only etcd wait for its data", () => {
  const site = siteWith({ directories: { config: '/home/my "$5" 100%' } });
  const [etcd, namesrv] = serversOn(site, "a").map((server) => unitOf(site, server));
  assert.deepEqual(linesOf(namesrv, "Condition\\w+|ExecStart|TimeoutStopSec|ReadWritePaths|ProtectHome"), [
    'ExecStart=/usr/local/bin/rmq namesrv -c "/home/my \\"$$5\\" 100%%/prod/namesrv.properties" --log-dir /var/log/rmq/prod/namesrv',
    "TimeoutStopSec=2min",
    'ReadWritePaths="/home/my \\"$5\\" 100%%/prod" /var/lib/rmq/prod /var/log/rmq/prod',
    "ProtectHome=read-only",
  ]);
  assert.deepEqual(linesOf(etcd, "Condition\\w+|TimeoutStopSec"), [
    'ConditionPathExists=|!/home/my "$5" 100%%/prod/etcd.joined',
    "ConditionPathExists=|/var/lib/rmq/prod/etcd/member/wal",
    "TimeoutStopSec=20s",
  ]);
  assert.match(etcd, /^ExecStart=etcd --config-file /m);
  assert.deepEqual(
    linesOf(
      catchUpUnitOf(siteWith({ directories: { config: "/srv/home/x" } }), "b"),
      "Before|ExecStart|ReadWritePaths|ProtectHome",
    ),
    [
      "Before=rmq-prod.etcd.service rmq-prod.namesrv.service rmq-prod.broker-a.service",
      "ExecStart=-/usr/local/bin/rmq cluster catch-up /srv/home/x/prod b",
      "ReadWritePaths=/srv/home/x/prod",
      "ProtectHome=yes",
    ],
  );
});

test("every member of a set with failover takes backups, and of a classic set the master", () => {
  const takers = (changes: Record<string, unknown>) => {
    const site = siteWith(changes);
    return serversOf(site).filter((server) => Object.keys(backupUnitsOf(site, server)).length > 0).map((
      { host },
    ) => host);
  };
  assert.deepEqual([takers({}), takers({ backup: S3 }), takers({ ...PAIR, backup: S3 })], [[], HOSTS, ["b"]]);
  const linesWith = (backup: object) => {
    const site = siteWith({ backup });
    const units = Object.values(backupUnitsOf(site, serversOn(site, "a")[2])).join("");
    return linesOf(units, "Environment|ExecStart|ReadWritePaths|OnActiveSec|OnBootSec|OnUnitInactiveSec");
  };
  assert.deepEqual(linesWith({ location: "/backups//" }), [
    "Environment=",
    "ExecStart=/usr/local/bin/rmq store backup /var/lib/rmq/prod/broker-a /backups/broker-a --keep 14d",
    "ReadWritePaths=/var/lib/rmq/prod /backups/broker-a",
    "OnBootSec=300",
    "OnUnitInactiveSec=300",
  ]);
  assert.deepEqual(linesWith({ ...S3, region: "eu", every: "1h" })!.toSpliced(1, 1), [
    'Environment="AWS_ENDPOINT_URL=https://s3.example" "AWS_REGION=eu" "AWS_SHARED_CREDENTIALS_FILE=/etc/rmq/prod/backup.credentials"',
    "ReadWritePaths=/var/lib/rmq/prod",
    "OnBootSec=3600",
    "OnUnitInactiveSec=3600",
  ]);
});

test("units stop before those that they need, also if a set is named like one of them", () => {
  const order = ["x.backup.timer", "x.backup.service", "backup.service", "namesrv.service", "etcd.service"]
    .map((name) => `rmq-etcd.${name}`);
  const systemd = new Map([...order.toReversed(), "rmq-etcd.x.service.new"].map((name) => [name, ""]));
  assert.deepEqual(unitsInStopOrder({ files: { systemd } } as unknown as HostState), order);
});

test("the loss of hosts puts at stake the sets that have no sure copy left", () => {
  assert.deepEqual([stakesOf(siteWith(), ["a"]), stakesOf(siteWith(PAIR), ["b"])], [[], []]);
  assert.deepEqual(stakesOf(siteWith({ ...PAIR, sets: [SET] }), ["a", "b"]), []);
  assert.match(stakesOf(siteWith(), ["a", "c"]).join(), /^broker-a keeps what is on b\./);
  assert.match(stakesOf(siteWith(PAIR), ["b", "c"]).join(), /^broker-a loses all its messages/);
});

test("a classic slave's host can be removed, and its master's can't", () => {
  const { description } = siteWith(PAIR);
  assert.deepEqual([removalOf(description, "c", false), removalOf(description, "d", true)], [
    { hosts: ["c"] },
    { hosts: [] },
  ]);
  assert.throws(() => removalOf(description, "b", false), /b has the master of broker-a/);
});

test("new sets spread masters and slaves evenly, and take no name or port that is in use", () => {
  const placed = (...args: Parameters<typeof newSets>) =>
    newSets(...args).map(({ hosts }) => hosts.join("")).join(" ");
  assert.equal(placed("2m-2s-sync", [...HOSTS, "d"], 2, []), "ab cd ba dc");
  assert.equal(placed("failover", HOSTS, 3, [SET]), "bac cab");
  assert.equal(placed("2m-noslave", HOSTS, 1, []), "a b c");
  const next = (taken: object) =>
    unusedSet([{ name: "x", hosts: [], port: 2000, grpcPort: 1, metricsPort: 1, ...taken }], []).name;
  assert.deepEqual(
    [{ name: "broker-a" }, { port: 10914 }, { port: 10908 }, { grpcPort: 8081 }, { port: 10915 }].map(next),
    [...Array(4).fill("broker-b"), "broker-a"],
  );
  const { name, port, grpcPort, metricsPort } = newSets("2m-noslave", ["a"], 27, []).at(-1)!;
  assert.deepEqual([name, port, grpcPort, metricsPort], ["broker-27", 11171, 8107, 5817]);
});

test("versions of etcd and the servers' own users are recognized by their whole names", () => {
  assert.deepEqual(["3.4.0", "3.10.1", "4.0.0", "3.3.25", "2.3.4.0", ""].filter(isRecentEtcd), [
    "3.4.0",
    "3.10.1",
    "4.0.0",
  ]);
  assert.deepEqual(["inner", "inner-12", "winner", "inner-x", "inner-"].filter(isInnerUser), [
    "inner",
    "inner-12",
  ]);
});

test(
  "a context follows its cluster's name servers, and never replaces that of another cluster",
  inFolder(async (folder) => {
    const warnings: string[] = [];
    const save = (path: string, nameServers: string[]) => {
      const site = { ...siteWith({ nameServers }), folder: path };
      saveContext(site, {
        environment: { HOME: folder.home },
        complain: (text: string) => warnings.push(text),
      } as never);
      return readContexts({ HOME: folder.home }).contexts.get("prod")!.namesrv;
    };
    assert.equal(save("/prod", HOSTS), "a:9876;b:9876;c:9876");
    assert.deepEqual([save("/prod", HOSTS.toReversed()), warnings], ["c:9876;b:9876;a:9876", []]);
    assert.equal(save("/other/prod", HOSTS), "c:9876;b:9876;a:9876");
    assert.match(
      warnings.join(),
      /^warning: the context prod was not saved: another cluster has that context/,
    );
  }),
);

test("names, hosts and paths are checked from their first character to their last", () => {
  const refused = [
    { name: "a.b" },
    { name: ".ab" },
    { backup: { location: "x/s3:" } },
    { etcd: { endpoints: [] } },
    { sets: [] },
    { nameServers: [] },
    { sets: [{ ...SET, port: 65_535 }] },
  ];
  for (const changes of refused) assert.throws(() => siteWith(changes), /the test: \S+ must/);
  assert.throws(() => siteWith({ etcd: { endpoints: ["\nhttp://e"] } }), /must be one line/);
  const longest = `${"x.".repeat(99)}xx`;
  siteWith({ certificateNames: ["a-b.example", longest], backup: { location: "/backups" } });
  assert.deepEqual(["mq1", "10.0.0.1", "fd00::1"].map((host) => addressOf(host, 1)), [
    "mq1:1",
    "10.0.0.1:1",
    "[fd00::1]:1",
  ]);
  assert.deepEqual(["13.4.0", "3.100.0", "40.0"].filter(isRecentEtcd), []);
});

test("a set keeps all the hosts that were chosen for it, and gets the least busy ones beside them", () => {
  const hosts = [...HOSTS, "d"];
  assert.deepEqual(filledHosts("2m-2s-sync", hosts, [], ["c", "b", "a"]), ["c", "b", "a"]);
  assert.deepEqual(filledHosts("2m-2s-sync", hosts, [SET], ["c"]), ["c", "d"]);
  assert.deepEqual(filledHosts("2m-2s-sync", HOSTS, [{ ...SET, hosts: ["a", "b"] }], []), ["c", "a"]);
});

test("only whole units are stopped, and a set's backup is not taken for a set named backup", () => {
  const order = ["a.backup.timer", "a.backup.service", "namesrv-b.service", "namesrv.service", "etcd.service"]
    .map((name) => `rmq-prod.${name}`);
  for (const units of [order, order.toReversed()]) {
    const systemd = new Map([...units, "rmq-prod.a.timer.new"].map((name) => [name, ""]));
    assert.deepEqual(unitsInStopOrder({ files: { systemd } } as unknown as HostState), order);
  }
});

test("a server is known by its name and its host together", () => {
  const servers = serversOf(siteWith());
  for (const one of servers) {
    assert.deepEqual(servers.filter((other) => isAmong([{ ...one }], other)).map(titleOf), [titleOf(one)]);
  }
});
