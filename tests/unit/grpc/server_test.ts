// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { create, createFileRegistry, fromBinary } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema, FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { systemClock } from "../../../src/base/loop/system_clock.ts";
import { type GrpcDefault, grpcServers } from "../../../src/cli/server/grpc.ts";
import { loadBrokerConfiguration } from "../../../src/config/broker_config.ts";
import { sourceOfPairs } from "../../../src/config/sources.ts";
import {
  Health,
  HealthCheckResponse_ServingStatus as Serving,
} from "../../../src/grpc/generated/health_pb.ts";
import { ServerReflection } from "../../../src/grpc/generated/reflection_pb.ts";
import { until } from "../../harness/until.ts";
import { frame, METHODS, type TestClient } from "./client.ts";
import { createTopic, grpcTest } from "./world.ts";

const healthOf = async (client: TestClient, service = "") =>
  (await client.stream(Health.method.check, { service }))[0].status;

grpcTest("one port serves health and reflection, with and without TLS", [], async ({ client, connect }) => {
  assert.deepEqual(await Promise.all([client, connect("https")].map((one) => healthOf(one))), [
    Serving.SERVING,
    Serving.SERVING,
  ]);
  await assert.rejects(healthOf(client, "other"), /status 5/);
  const watch = client.open(Health.method.watch);
  watch.write({});
  watch.stream.end();
  await until(() => watch.responses[0]?.status === Serving.SERVING);

  const reflect = async (kind: string, value = "") =>
    (await client.stream(ServerReflection.method.serverReflectionInfo, {
      messageRequest: { case: kind, value },
    }))[0].messageResponse.value;
  const [{ name }] = (await reflect("listServices")).service;
  const files = (await reflect("fileContainingSymbol", `${name}.SendMessage`)).fileDescriptorProto
    .map((bytes: Uint8Array) => fromBinary(FileDescriptorProtoSchema, bytes));
  files.sort((a: unknown, b: unknown) => a.dependency.length - b.dependency.length);
  const registry = createFileRegistry(create(FileDescriptorSetSchema, { file: files }));
  assert.equal(registry.getService(name)!.methods.length, 17);
  assert.equal((await reflect("fileByFilename", "missing.proto")).errorCode, 5);
});

grpcTest(
  "enforcing TLS closes plaintext connections",
  ["tls.server.mode=enforcing"],
  async ({ client, connect }) => {
    await assert.rejects(healthOf(client), /status none/);
    assert.equal(await healthOf(connect("https")), Serving.SERVING);
  },
);

grpcTest(
  "broken and unsupported calls fail with a gRPC status, and the connection lives on",
  [],
  async ({ client }) => {
    for (const method of [METHODS.sendMessage, METHODS.queryRoute]) {
      const cases: [Buffer, RegExp][] = [
        [frame(Buffer.from([0x0a, 0x7f])), /^3 the request is malformed/],
        [Buffer.from([0, 0, 0, 0, 9, 1]), /^3 .*one complete message/],
        [Buffer.from([1, 0, 0, 0, 0]), /^12 compressed/],
        [Buffer.from([0, 0xff, 0, 0, 0]), /^8 the request has 4278190080 bytes/],
      ];
      for (const [bytes, expected] of cases) {
        const call = client.open(method);
        call.stream.end(bytes);
        assert.match(await call.ended, expected);
      }
    }
    const settings = (value: object) => ({ command: { case: "settings", value } });
    await assert.rejects(client.call("telemetry", settings({})), /3 the settings have neither/);
    await assert.rejects(client.call("pullMessage", {}), /12 pull consumers/);
    assert.equal(await healthOf(client), Serving.SERVING);
  },
);

grpcTest(
  "metrics count calls and clients",
  ["metricsExporterType=PROM", "metricsPromExporterPort=0"],
  async ({ admin, client, cluster }) => {
    await createTopic(admin, "t");
    await client.join("t");
    await client.send("t", "x");
    const page = await (await fetch(`http://127.0.0.1:${cluster.broker.metricsPort}/metrics`)).text();
    const lines = page.split("\n").filter((line) => line.includes('protocol_type="grpc"')).join("\n");
    assert.match(lines, /^rocketmq_rpc_latency_milliseconds_count.*"send_message".*"ok".* 1$/m);
    assert.match(lines, /^rocketmq_producer_connections.*"rust".* 1$/m);
  },
);

grpcTest("a busy port stops the start only if gRPC was asked for", [], async ({ cluster }) => {
  const busyPort = cluster.broker.port;
  const open = (byDefault: GrpcDefault, ...pairs: string[]) => {
    const overriding = [
      sourceOfPairs("test", ["bindAddress=127.0.0.1", `storePathRootDir=${cluster.directory}`, ...pairs]),
    ];
    const { settings } = loadBrokerConfiguration({ overriding }).configuration;
    const broker = { settings: () => settings, clock: systemClock, grpcAccess: { isEnabled: false } };
    return Promise.all(grpcServers(settings, byDefault, busyPort).map((server) => server(broker as never)));
  };
  assert.deepEqual(await open("off"), []);
  assert.deepEqual(await open("if-free", "grpcServerPort=-1"), []);
  assert.deepEqual(await open("if-free"), [undefined]);
  await assert.rejects(
    open("if-free", `grpcServerPort=${busyPort}`),
    /\(grpcServerPort\): the port is in use/,
  );
  await assert.rejects(open("on"), /the port is in use/);
});

grpcTest(
  "a telemetry stream that fails is not reset, which would hang the Rust client",
  [],
  async ({ client }) => {
    const call = client.open(METHODS.telemetry);
    call.write({ command: { case: "settings", value: {} } });
    assert.match(await call.ended, /^3 the settings have neither/);
    // A reset would have arrived before this response.
    await client.call("heartbeat", {});
    assert.equal(call.stream.closed, false);
  },
);

grpcTest(
  "the health service agrees with /readyz about a master whose sends lack their slave",
  ["brokerRole=SYNC_MASTER", "metricsExporterType=PROM", "metricsPromExporterPort=0"],
  async ({ client, cluster }) => {
    const response = await fetch(`http://127.0.0.1:${cluster.broker.metricsPort}/readyz`);
    assert.match(await response.text(), /slave/);
    assert.deepEqual([response.status, await healthOf(client)], [503, Serving.NOT_SERVING]);
  },
);
