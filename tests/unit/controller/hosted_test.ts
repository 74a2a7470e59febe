// SPDX-License-Identifier: Apache-2.0
/** Controllers in name servers over a real etcd, as operators see them. The brokers only send heartbeats. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { parse } from "yaml";
import { exposure } from "../../../src/cli/admin/doctor/exposure.ts";
import { openConsole } from "../../../src/cli/server/console.ts";
import { liveConfig } from "../../../src/cli/server/live_config.ts";
import { ControllerApi, heartbeatRequest } from "../../../src/requests/controller_api.ts";
import { Controllers, metadataOf } from "../../../src/requests/controllers.ts";
import { loadNameServerConfiguration } from "../../../src/config/name_server_config.ts";
import { sourceOfPairs } from "../../../src/config/sources.ts";
import { startNameServer } from "../../../src/namesrv/name_server.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { Visitor } from "../console/scene.ts";
import { etcdMembers, etcdTest } from "../../system/failover/etcd.ts";
import { LOCAL } from "../../system/failover/server.ts";
import { SET } from "../../system/failover/site.ts";
import { DEAD_ADDRESS } from "../../harness/dead_address.ts";
import { eventually } from "../../harness/until.ts";
import { freePort } from "../../harness/processes/ports.ts";
import { Workspace } from "../../harness/processes/servers.ts";

const WITHOUT_ETCD = `controllerEtcdEndpoints=http://${DEAD_ADDRESS}`;

const load = (...pairs: string[]) =>
  loadNameServerConfiguration({
    overriding: [sourceOfPairs("test", ["enableControllerInNamesrv=true", ...pairs])],
  })
    .configuration;

class Rig {
  readonly closers: (() => unknown)[] = [];

  constructor(readonly directory: string) {}

  static async with(use: (rig: Rig) => Promise<void>): Promise<void> {
    const workspace = await Workspace.create();
    const rig = new Rig(workspace.path);
    try {
      await use(rig);
    } finally {
      for (const close of rig.closers.reverse()) await close();
      await workspace.remove();
    }
  }

  async nameServer(...pairs: string[]) {
    const port = await freePort([0, 1]);
    const configuration = load(
      ...[
        "listenPort=0",
        "bindAddress=127.0.0.1",
        `controllerListenPort=${port}`,
        `controllerMetricsPort=${port + 1}`,
      ],
      `kvConfigPath=${join(this.directory, `${port}`, "kvConfig.json")}`,
      `configStorePath=${join(this.directory, `${port}.properties`)}`,
      ...pairs,
    );
    const server = await startNameServer(configuration.settings, { config: liveConfig(configuration) });
    this.closers.push(() => server.stop());
    const get = async (path: string) => await (await fetch(`http://127.0.0.1:${port + 1}${path}`)).text();
    return { address: server.address, controller: `127.0.0.1:${port}`, get };
  }

  client(accessKey?: string, secretKey = `the long password of ${accessKey}`): RemotingClient {
    const client = new RemotingClient({ credentials: accessKey ? { accessKey, secretKey } : undefined });
    this.closers.push(() => client.close());
    return client;
  }
}

test("settings that can't work are rejected with their cause", () => {
  const cases: [string[], RegExp][] = [
    [["controllerType=DLedger", WITHOUT_ETCD], /set controllerType=etcd/],
    [["controllerEtcdEndpoints=10.0.0.1:2379"], /URLs separated by ;/],
    [[WITHOUT_ETCD, "controllerEtcdUser=rmq"], /together with controllerEtcdPassword/],
    [[WITHOUT_ETCD, "controllerEtcdTrustCertPath=ca.pem"], /must begin with https/],
    [[WITHOUT_ETCD, "controllerListenPort=9876"], /another port/],
    [[WITHOUT_ETCD, "controllerGroup=a/b"], /letters, digits/],
  ];
  for (const [pairs, reason] of cases) assert.throws(() => load(...pairs), reason);
});

test("doctor knows the controller's ports", () => {
  const entries = new Map(
    load(WITHOUT_ETCD, "controllerMetricsPort=5558", "tls.server.mode=enforcing").publicEntries(),
  );
  const found = new Map(
    [...exposure({ server: "n", isBroker: false, entries })].map(({ code, values }) => [code, values]),
  );
  assert.deepEqual([found.get("portOpen")?.ports, found.get("controllerMetricsOpen")?.port], [
    "9876, 9878",
    5558,
  ]);
});

test("without etcd the name server serves, and its controller says why it can't", () =>
  Rig.with(async (rig) => {
    const { address, controller, get } = await rig.nameServer(
      WITHOUT_ETCD,
      "controllerEtcdUser=u",
      "controllerEtcdPassword=hush-hush",
    );
    const rmq = new Rmq(address);
    await eventually(async () =>
      /ECONNREFUSED/.test((await metadataOf(rig.client(), controller, 30_000)).problem!)
    );
    assert.match(await rmq.fails("broker", "set"), /no controller is available.*etcd can't be used/);
    assert.match((await rmq.run(["doctor"])).out, /can't elect: etcd can't be used/);
    assert.match(await get("/metrics"), /^rmq_controller_engine_up\{controller_group="default"\} 0$/m);
    assert.equal(await get("/readyz"), "etcd can't be used");
    assert.doesNotMatch(await rmq.ok("config", "get"), /hush-hush/);
    await rmq.fails("config", "set", `controllerEtcdEndpoints=http://${DEAD_ADDRESS}/`);
    await assert.rejects(
      rig.nameServer(WITHOUT_ETCD, `controllerListenPort=${controller.split(":")[1]}`),
      /the controller can't listen on/,
    );
  }));

test("with access control, only super users act as brokers, and other users only look", () =>
  Rig.with(async (rig) => {
    const root = JSON.stringify({ username: "root", password: "the long password of root" });
    const { controller } = await rig.nameServer(
      WITHOUT_ETCD,
      "namesrvAuthenticationEnabled=true",
      `initAuthenticationUser=${root}`,
    )
      .then(async (server) => {
        const body = new TextEncoder().encode(
          JSON.stringify({ username: "ann", password: "the long password of ann" }),
        );
        const request = { code: RequestCode.AUTH_CREATE_USER, fields: { username: "ann" }, body };
        assert.equal((await rig.client("root").request(server.address, request, 30_000)).code, 0);
        return server;
      });
    const codes = [904, 1001, 1002, 1003, 1004, 1005, 1006, 1009, 1010, 1011, 1012, 1013];
    const admitted = async (client: RemotingClient) => {
      const answers = await Promise.all(
        codes.map((code) => client.request(controller, { code, fields: SET }, 30_000)),
      );
      return codes.filter((_, index) => answers[index].code !== 16);
    };
    assert.deepEqual(await admitted(rig.client("root")), codes);
    assert.deepEqual(await admitted(rig.client("ann")), [1004, 1005, 1006]);
    assert.deepEqual(await admitted(rig.client()), []);
  }));

etcdTest("commands, doctor, console and metrics show a set and steer it", () =>
  Rig.with(async (rig) => {
    const { members: [etcd], endpoints } = await etcdMembers(rig.directory, [LOCAL]);
    await etcd.start();
    rig.closers.push(() => etcd.kill());
    const servers = [0, 1].map(() => rig.nameServer(`controllerEtcdEndpoints=${endpoints[0]}`));
    const [one, two] = await Promise.all(servers);
    const controllers = [one.controller, two.controller];
    const rmq = new Rmq(`${one.address};${two.address}`);
    const api = new ControllerApi(new Controllers(rig.client(), () => controllers), 30_000);
    await eventually(async () => /^rmq_controller_group_size.* 2$/m.test(await one.get("/metrics")));
    assert.equal(await rmq.ok("broker", "set"), "No broker has registered with the controllers.\n");

    const brokers = [];
    for (const brokerId of [1, 2, 3]) {
      const [client, brokerAddr] = [rig.client(), `127.0.0.1:${await freePort()}`];
      await api.applyBrokerId({ ...SET, appliedBrokerId: brokerId, registerCheckCode: `${brokerAddr};1` });
      const log = { epoch: -1, maxOffset: 100 * brokerId, confirmOffset: 0 };
      const beat = heartbeatRequest({
        ...SET,
        ...log,
        brokerId,
        brokerAddr,
        heartbeatTimeoutMills: 600_000,
        electionPriority: 1,
      });
      for (const address of controllers) await client.request(address, beat, 30_000);
      brokers.push(client);
    }
    const members = async () => (await rmq.json("broker", "set", "broker-a")).sets[0].members;
    const findings = async () =>
      JSON.parse((await rmq.run(["doctor", "--json"])).out).checks.map(({ code }: { code: string }) => code)
        .filter((code: string) => /^(controller|set|member)/.test(code));
    await eventually(async () => (await members()).every(({ heardBy }: unknown) => heardBy.length === 2));
    assert.match(await rmq.ok("broker", "elect", "broker-a", "1"), /is master in epoch 1/);
    assert.ok((await findings()).includes("setWithoutStandby"));
    await api.alterSyncStateSet({ ...SET, masterBrokerId: 1, masterEpoch: 1 }, {
      syncStateSet: [1, 2],
      syncStateSetEpoch: 1,
    });
    assert.match(
      await rmq.ok("broker", "set"),
      /^broker-a: master 1, epoch 1 since .* \(ordered\)\n.*\n 1 .* master +yes +2 +100 +-\n.*\n 3 .* slave +no +2 +300 +is catching up\n$/,
    );
    assert.ok((await findings()).includes("setIncomplete"));

    const metrics = await one.get("/metrics");
    const alerts = parse(
      readFileSync(new URL("../../../conf/prometheus/rmq-controller-alerts.yml", import.meta.url), "utf8"),
    );
    for (const name of JSON.stringify(alerts).match(/rmq_controller_\w+/g)!) {
      assert.ok(metrics.includes(`\n${name}{`), name);
    }
    await eventually(async () =>
      /^rmq_controller_set_members_in_sync\{.*broker_set="broker-a".*\} 2$/m.test(await one.get("/metrics"))
    );

    const site = { port: 0, bindAddress: "127.0.0.1", isReadOnly: false, roundMs: 200 };
    const console = await openConsole({ nameServers: rmq.nameServers, timeoutMs: 30_000 }, site);
    rig.closers.push(() => console.stop());
    await eventually(async () =>
      /not in sync: 3/.test(await (await fetch(new URL("/brokers", console.url))).text())
    );

    let streamed = "";
    for await (
      const text of (await fetch(new URL("/live/brokers", console.url))).body!.pipeThrough(
        new TextDecoderStream(),
      )
    ) {
      if (/Broker set broker-a.*is catching up/s.test(streamed += text)) break;
    }
    assert.match(streamed, /is catching up/);

    assert.match(await rmq.fails("broker", "elect", "broker-a", "3"), /may lack acknowledged messages/);
    assert.match(await rmq.fails("broker", "elect", "broker-a", "9"), /no member 9; available: 1, 2, 3/);
    assert.match(await rmq.fails("broker", "elect", "broker-b", "1"), /know no broker set broker-b/);
    assert.match(await rmq.fails("broker", "forget", "broker-a", "2", "-y"), /is alive; stop it first/);
    const [visitor, elect] = [new Visitor(console.url), "/brokers/broker-a/elect"];
    assert.deepEqual(streamed.match(/elect\?member=\d/g), ["elect?member=2"]);
    assert.match((await visitor.post(elect, { member: "3" })).text, /Member 3 is catching up/);
    assert.match((await visitor.change(elect, { member: "2" })).text, /epoch 2/);
    assert.equal((await rmq.json("broker", "elect", "broker-a", "2", "-a", two.controller)).epoch, 2);
    brokers[0].close(), brokers[1].close();
    await eventually(async () =>
      (await members()).filter(({ heardBy }: unknown) => heardBy.length > 0).length === 1
    );
    assert.ok((await findings()).includes("setWaits"));
    assert.match(
      await rmq.fails("broker", "elect", "broker-a", "3", "--unclean"),
      /3: epoch -1, offset 300.*pass --yes/,
    );
    await rmq.ok("broker", "elect", "broker-a", "3", "--unclean", "--yes");
    await rmq.ok("broker", "forget", "broker-a", "1", "2", "--yes");
    assert.deepEqual((await members()).map(({ id }) => id), [3]);
  }));
