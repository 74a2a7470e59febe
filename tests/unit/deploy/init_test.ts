// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { chmodSync, existsSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { parse } from "yaml";
import { LAYOUTS, readDescription, SET_SIZES } from "../../../src/deploy/description.ts";
import { generate } from "../../../src/deploy/generate.ts";
import { newSets } from "../../../src/deploy/placement.ts";
import { localSite } from "../../../src/deploy/site.ts";
import { loadBrokerConfiguration } from "../../../src/config/broker_config.ts";
import { loadNameServerConfiguration } from "../../../src/config/name_server_config.ts";
import { isOnPath } from "../../system/failover/server.ts";
import { testUnless } from "../../harness/skips.ts";
import { inFolder } from "./folder.ts";

const HOSTS = ["10.0.0.1", "mq2.example.com", "fd00::3"];
const THREE = ["--hosts", HOSTS.join(",")];
const ODD = "/srv/my \"disk\" %n $HOME 'a' \\ 数据";

test(
  "a new cluster has failover, access control and TLS, with private secrets",
  inFolder(async (folder) => {
    await folder.init(...THREE);
    const authority = new X509Certificate(folder.read("ca.pem"));
    for (const host of HOSTS) {
      const file = (name: string) => join(folder.path, "hosts", host, "config", name);
      const broker = loadBrokerConfiguration({ file: file("broker-a.properties") }).configuration;
      const nameServer = loadNameServerConfiguration({ file: file("namesrv.properties") }).configuration;
      assert.deepEqual([...broker.warnings, ...nameServer.warnings], []);
      assert.equal(broker.settings.tls.server.mode, "enforcing");
      assert.equal(broker.settings.initialUser?.secretKey, folder.read("secrets/admin.secret").trim());
      const { controllerAddr, minInSyncReplicas } = folder.settings(host, "broker-a");
      assert.equal(controllerAddr, "10.0.0.1:9878;mq2.example.com:9878;[fd00::3]:9878");
      assert.equal(minInSyncReplicas, "2");
      const certificate = new X509Certificate(readFileSync(file("server.pem")));
      assert.ok(certificate.verify(authority.publicKey));
      assert.ok(host.startsWith("mq") ? certificate.checkHost(host) : certificate.checkIP(host), host);
      assert.ok(!new X509Certificate(readFileSync(file("etcd.pem"))).verify(authority.publicKey));
    }
    const authorityKeys = [folder.read("secrets/ca.key"), folder.read("secrets/etcd-ca.key")];
    for (const [path, content] of folder.files()) {
      if (path.includes("/")) assert.equal(statSync(join(folder.path, path)).mode & 0o777, 0o600, path);
      if (!path.startsWith("secrets/")) assert.ok(!authorityKeys.includes(content), path);
    }
    const jobs = parse(folder.read("prometheus.yml")).scrape_configs;
    assert.deepEqual(jobs.map((job: { job_name: string }) => job.job_name), [
      "rocketmq",
      "rocketmq-controller",
    ]);
    assert.match(await folder.ok("context", "list"), /^prod .*--access-key admin/m);
  }),
);

test(
  "running it again changes only what the description changed",
  inFolder(async (folder) => {
    await folder.init(...THREE);
    const onEach = (...names: string[]) =>
      HOSTS.toSorted().flatMap((host) => names.map((name) => `hosts/${host}/config/${name}`));
    assert.equal(await folder.init(...THREE), "Nothing changed.\n");

    folder.edit("brokerSettings.fileReservedTime", 24);
    assert.deepEqual(await folder.changedBy(() => folder.init()), onEach("broker-a.properties"));

    folder.edit("certificatesValidUntil", `${new Date().getFullYear() + 5}-01-31`);
    assert.deepEqual(await folder.changedBy(() => folder.init()), onEach("etcd.pem", "server.pem"));

    const before = folder.files();
    const grown = await folder.changedBy(() => folder.init("--hosts", [...HOSTS, "10.0.0.4"].join(",")));
    assert.deepEqual(grown.filter((path) => before.has(path) && !/deployed\.txt|catch-up/.test(path)), [
      ...onEach("namesrv.properties"),
      "prometheus.yml",
    ]);
    assert.equal(folder.settings(HOSTS[0], "namesrv").controllerPreferredMasterDelay, "60000");
    assert.equal(folder.settings("10.0.0.4", "broker-b").brokerElectionPriority, "1");
    assert.match(folder.read("cluster.yml"), /^# An rmq cluster/);

    writeFileSync(join(folder.path, "cluster.yml"), before.get("cluster.yml")!);
    await folder.init();
    assert.deepEqual([...folder.files().keys()].filter((path) => !before.has(path)), [
      "secrets/10.0.0.4.server.key",
    ]);
  }),
);

test(
  "certificates take further names, and etcd listens on addresses that a cloud host has",
  inFolder(async (folder) => {
    await folder.init(...THREE);
    folder.edit("certificateNames", ["mq.example.com", "192.0.2.1"]);
    await folder.init();
    const certificate = new X509Certificate(folder.read(`hosts/${HOSTS[0]}/config/server.pem`));
    assert.ok(
      certificate.checkHost("mq.example.com") && certificate.checkIP("192.0.2.1") &&
        certificate.checkIP(HOSTS[0]),
    );
    assert.equal(await folder.init(), "Nothing changed.\n");
    const etcd = parse(folder.read(`hosts/${HOSTS[0]}/config/etcd.yml`));
    assert.deepEqual([etcd["listen-peer-urls"], etcd["advertise-client-urls"]], [
      "https://0.0.0.0:9880",
      "https://10.0.0.1:9879",
    ]);
  }),
);

test(
  "the operator's own certificates are checked, and their authority admits no slave",
  inFolder(async (folder) => {
    await folder.init(...THREE);
    const other = join(folder.home, "other");
    await folder.ok("cluster", "init", other, ...THREE);
    const certificates = {
      caFile: join(other, "ca.pem"),
      certFile: join(other, "hosts/{host}/config/server.pem"),
      keyFile: join(other, "hosts/{host}/config/server.key"),
    };
    const ofFirstHost = (key: "certFile" | "keyFile") => ({
      [key]: certificates[key].replace("{host}", HOSTS[0]),
    });
    const mistakes: [object, RegExp][] = [
      [{ caFile: "secrets/etcd-ca.pem" }, /was not issued by an authority in caFile/],
      [ofFirstHost("keyFile"), /is not the certificate of keyFile/],
      [
        { ...ofFirstHost("keyFile"), ...ofFirstHost("certFile") },
        /of mq2\.example\.com does not name that host/,
      ],
    ];
    for (const [mistake, error] of mistakes) {
      folder.edit("certificates", { ...certificates, ...mistake });
      assert.match(await folder.initFails(), error);
    }
    folder.edit("certificates", certificates);
    await folder.init();
    const settings = folder.settings(HOSTS[0], "broker-a");
    const fileOf = (key: string) => folder.read(`hosts/${HOSTS[0]}/config/${basename(settings[key])}`);
    const [own, authority] = [`hosts/${HOSTS[0]}/config/server.pem`, "ca.pem"].map((path) =>
      readFileSync(join(other, path), "utf8")
    );
    assert.equal(fileOf("tls.server.certPath"), own);
    assert.ok(fileOf("tls.client.trustCertPath").includes(authority));
    assert.equal(settings["tls.client.verifyHostname"], "true");
    assert.equal(fileOf("haTrustCertPath"), folder.read("secrets/ca.pem"));
  }),
);

test(
  "a log outside its store is named",
  inFolder(async (folder) => {
    const file = join(folder.home, "broker.conf");
    writeFileSync(file, "brokerName=broker-a\nstorePathCommitLog=/fast/log\n");
    assert.match(
      await folder.init("--from", file, "--hosts", "a,b"),
      /has its log in \/fast\/log \(storePathCommitLog\)/,
    );
  }),
);

test(
  "a lost secret is not replaced",
  inFolder(async (folder) => {
    await folder.init(...THREE);
    rmSync(join(folder.path, "secrets/password.key"));
    const changed = await folder.changedBy(async () => {
      assert.match(await folder.initFails(), /password\.key is missing or empty\. Restore it/);
    });
    assert.deepEqual(changed, []);
  }),
);

test(
  "secrets that a backup has left readable become private, and so does a description that holds one",
  inFolder(async (folder) => {
    await folder.init(...THREE);
    const paths = ["secrets", "secrets/ca.key", "hosts", "hosts/10.0.0.1/config/server.key", "cluster.yml"];
    const modes = () => paths.map((path) => statSync(join(folder.path, path)).mode & 0o777);
    for (const path of paths) chmodSync(join(folder.path, path), 0o755);
    await folder.init();
    assert.deepEqual(modes(), [0o700, 0o600, 0o700, 0o600, 0o755]);
    folder.edit("brokerSettings.objectStoreSecretKey", "secret");
    await folder.init();
    assert.equal(modes().at(-1), 0o600);
  }),
);

test(
  "a trial uses neither the tiered storage nor the address server of the real cluster",
  inFolder(async (folder) => {
    await folder.init(...THREE);
    const settings = { tieredStoreUrl: folder.home, fetchNamesrvAddrByAddressServer: true, deleteWhen: "05" };
    folder.edit("brokerSettings", settings);
    const { files } = await generate(localSite(folder.path, readDescription(folder.path), 19_000));
    const broker = files.get("hosts/10.0.0.1/config/broker-a.properties")!;
    assert.deepEqual(Object.keys(settings).filter((key) => broker.includes(key)), ["deleteWhen"]);
  }),
);

test(
  "pairs are placed crosswise, without etcd",
  inFolder(async (folder) => {
    await folder.init("--hosts", "a,b", "--layout", "2m-2s-sync");
    const roles = ["a", "b"].map((host) =>
      ["broker-a", "broker-b"].map((set) => folder.settings(host, set).brokerRole)
    );
    assert.deepEqual(roles, [["SYNC_MASTER", "SLAVE"], ["SLAVE", "SYNC_MASTER"]]);
    assert.deepEqual([...folder.files().keys()].filter((path) => /^hosts.*etcd/.test(path)), []);
  }),
);

test("brokers and masters are spread evenly", () => {
  for (const layout of LAYOUTS) {
    for (let hostCount = 3; hostCount <= 7; hostCount++) {
      const hosts = Array.from({ length: hostCount }, (_, index) => `host${index}`);
      for (let perHost = 1; perHost <= 6; perHost++) {
        const sets = newSets(layout, hosts, perHost, []);
        const spread = (counts: number[]) => Math.max(...counts) - Math.min(...counts);
        const label = `${layout}, ${hostCount} hosts, ${perHost} each`;
        assert.equal(sets.length, Math.ceil(hostCount * perHost / SET_SIZES[layout]), label);
        assert.ok(
          spread(hosts.map((host) => sets.filter((set) => set.hosts.includes(host)).length)) <= 1,
          label,
        );
        assert.ok(
          spread(hosts.map((host) => sets.filter((set) => set.hosts[0] === host).length)) <= 1,
          label,
        );
      }
    }
  }
});

test(
  "an existing etcd replaces the cluster's own",
  inFolder(async (folder) => {
    writeFileSync(join(folder.home, "ca"), "authority");
    writeFileSync(join(folder.home, "password"), "p=\\w 密\n");
    await folder.init(
      ...THREE,
      ...["--etcd", "https://e1:2379,https://e2:2379", "--etcd-ca", join(folder.home, "ca")],
      ...["--etcd-user", "rmq", "--etcd-password-file", join(folder.home, "password")],
    );
    const settings = folder.settings(HOSTS[0], "namesrv");
    assert.equal(settings.controllerEtcdEndpoints, "https://e1:2379;https://e2:2379");
    assert.equal(settings.controllerEtcdPassword, "p=\\w 密");
    assert.equal(settings.controllerEtcdCertPath, undefined);
    assert.equal(folder.read(`hosts/${HOSTS[0]}/config/etcd-ca.pem`), "authority");
    assert.deepEqual([...folder.files().keys()].filter((path) => /etcd\.(yml|service)/.test(path)), []);
  }),
);

test(
  "bad input is named, and nothing is written",
  inFolder(async (folder) => {
    for (const hosts of ["a,b,$(reboot)", "a,b,../c", "a,b,-oProxyCommand", "a,b,c:22"]) {
      assert.match(await folder.initFails("--hosts", hosts), /hosts\.2 must be an IP address or a host name/);
    }
    assert.match(await folder.initFails("--hosts", "a,b,A"), /names a host twice/);
    assert.match(await folder.initFails("--hosts", "a,b"), /needs at least 3 hosts/);
    assert.match(await folder.initFails(...THREE, "--etcd", "e1"), /controllerEtcdEndpoints/);
    assert.match(
      await folder.initFails(...THREE, "--etcd", "https://e1:2379", "--etcd-ca", join(folder.home, "none")),
      /etcd\.caFile can't be read/,
    );
    assert.ok(!existsSync(folder.path));

    await folder.init(...THREE);
    assert.match(await folder.initFails("--layout", "2m-noslave"), /has the layout failover/);
    assert.match(await folder.initFails("--hosts", "10.0.0.1,x,y"), /lacks mq2\.example\.com/);
    const description = folder.read("cluster.yml");
    const mistakes: [string, unknown, RegExp][] = [
      ["host", "a", /host is not a known key/],
      ["directories.data", "/a\nUser=root", /directories\.data must be one line/],
      ["ports.console", 10912, /namesrv and broker-a both need 10\.0\.0\.1:10912/],
      ["brokerSettings.listenPort", 1, /can't set listenPort/],
      ["brokerSettings.flushDisktype", "SYNC_FLUSH", /did you mean flushDiskType/],
      ["brokerSettings.flushDiskType", "OFTEN", /flushDiskType/],
      ["certificatesValidUntil", "2020-01-01", /must lie between today and/],
    ];
    for (const [key, value, error] of mistakes) {
      folder.edit(key, value);
      assert.deepEqual(await folder.changedBy(async () => assert.match(await folder.initFails(), error)), []);
      writeFileSync(join(folder.path, "cluster.yml"), description);
    }
  }),
);

testUnless(!isOnPath("systemd-analyze") && "systemd-analyze is not installed")(
  "systemd accepts the units, and paths stay text",
  { timeout: 120_000 },
  inFolder(async (folder) => {
    await folder.init(...THREE);
    folder.edit("directories", { config: ODD, data: ODD });
    await folder.init();
    assert.equal(folder.settings(HOSTS[0], "broker-a").storePathRootDir, `${ODD}/prod/broker-a`);
    assert.equal(parse(folder.read(`hosts/${HOSTS[0]}/config/etcd.yml`))["data-dir"], `${ODD}/prod/etcd`);
    const units = ["etcd", "namesrv", "broker-a"].map((server) => {
      const name = `rmq-prod.${server}.service`;
      // The programs are not installed here.
      const text = folder.read(`hosts/${HOSTS[0]}/systemd/${name}`).replace(
        /^ExecStart=\S+/m,
        "ExecStart=true",
      );
      writeFileSync(join(folder.home, name), text);
      return join(folder.home, name);
    });
    const verify = (level: string) =>
      spawnSync("systemd-analyze", ["verify", "--man=no", ...units], {
        encoding: "utf8",
        env: { ...process.env, SYSTEMD_LOG_LEVEL: level },
      });
    const { status, stderr } = verify("info");
    assert.deepEqual([status, stderr.split("\n").filter((line) => line.includes("rmq-prod"))], [0, []]);
    assert.ok(verify("debug").stdout.includes(`ReadWritePaths: ${ODD}/prod ${ODD}/prod /var/log/rmq/prod\n`));
  }),
);

test(
  "units are hardened like those in conf/",
  inFolder(async (folder) => {
    await folder.init(...THREE);
    const sample = readFileSync(
      new URL("../../../conf/systemd/rmq-broker@.service", import.meta.url),
      "utf8",
    );
    const hardening = sample.slice(sample.indexOf("NoNewPrivileges")).split("\n");
    const lines = folder.read(`hosts/${HOSTS[0]}/systemd/rmq-prod.broker-a.service`).split("\n");
    assert.deepEqual(hardening.filter((line) => !lines.includes(line)), []);
  }),
);

test(
  "init shows the sets and the next steps, and later what it has written and deleted",
  inFolder(async (folder) => {
    const first = await folder.init("--hosts", "a,b", "--layout", "2m-noslave");
    assert.match(
      first,
      /^Wrote .*cluster\.yml, and from it .*hosts\.\n\nSET +PORT +MASTER +SLAVES\nbroker-a +10911 +a +-\nbroker-b +10921 +b +-\n\nBack up .*\nTry it here .*\nDeploy it .*\n$/,
    );
    assert.match(
      folder.read("cluster.yml"),
      /^hosts: \[a, b\]\nnameServers: \[a, b\]\nsets:\n {2}- name: broker-a\n {4}hosts: \[a\]\n/m,
    );
    const { catalogSet, brokerSettings, certificatesValidUntil } = readDescription(folder.path);
    assert.deepEqual([catalogSet, brokerSettings], [undefined, {
      flushDiskType: "ASYNC_FLUSH",
      fileReservedTime: "72",
      keepUntilConsumed: "true",
    }]);
    assert.equal(Math.round((Date.parse(certificatesValidUntil) - Date.now()) / 86_400_000 / 365), 2);
    assert.deepEqual(parse(folder.read("prometheus.yml")).scrape_configs, [
      { job_name: "rocketmq", static_configs: [{ targets: ["a:5557", "b:5567"] }] },
    ]);

    assert.match(folder.read(".gitignore"), /^secrets\/$/m);
    writeFileSync(join(folder.path, ".gitignore"), "the operator's");
    writeFileSync(join(folder.path, "hosts/a/config/ca"), "its name begins like that of a generated file");
    const second = await folder.init("--layout", "2m-noslave");
    assert.match(second, /^Deleted .*hosts\/a\/config\/ca\n\nSET/);
    assert.equal(folder.read(".gitignore"), "the operator's");
    assert.match(await folder.init("--brokers-per-host", "2"), /^Wrote .*cluster\.yml\nWrote /);
  }),
);

test(
  "a new cluster with failover has a catalog, three name servers, and time for clients to leave a master",
  inFolder(async (folder) => {
    assert.match(await folder.init("--hosts", "a,b,c,d"), /\nbroker-a +10911 +a +b, c\n/);
    const { catalogSet, nameServers, brokerSettings } = readDescription(folder.path);
    assert.deepEqual([catalogSet, nameServers, brokerSettings.shutdownForwardTime], ["broker-a", [
      "a",
      "b",
      "c",
    ], "35000"]);
    assert.deepEqual(
      [...folder.files().keys()].filter((path) => /^hosts\/d\/.*(etcd|cluster-ca|backup)/.test(path)),
      [],
    );
    assert.equal(statSync(join(folder.path, "ca.pem")).mode & 0o040, 0o040, "clients read the authority");
    folder.edit("certificateNames", ["mq.example.com"]);
    assert.deepEqual(
      (await folder.changedBy(() => folder.init())).filter((path) => !path.endsWith("server.pem")),
      [],
    );
    folder.edit("hosts", ["a", "b", "c", "d", "e"]);
    assert.match(await folder.initFails(), /e has no server/);
  }),
);

test(
  "a trial gets no units, and a folder that has lost all its secrets gets no new ones",
  inFolder(async (folder) => {
    await folder.init("--hosts", "a,b", "--layout", "2m-noslave");
    const { files } = await generate(localSite(folder.path, readDescription(folder.path), 19_000));
    assert.deepEqual([...files.keys()].filter((path) => /systemd|gitignore/.test(path)), []);
    for (const path of ["secrets", "hosts"]) rmSync(join(folder.path, path), { recursive: true });
    assert.match(await folder.initFails(), /admin\.secret is missing/);
    writeFileSync(join(folder.path, "cluster.yml"), "name: [");
    assert.match(await folder.initFails(), /cluster\.yml: .*line 1/);
    rmSync(join(folder.path, "cluster.yml"));
    assert.match((await folder.run("cluster", "deploy", folder.path)).err, /cluster\.yml does not exist/);
  }),
);
