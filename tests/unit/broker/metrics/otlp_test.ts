// SPDX-License-Identifier: Apache-2.0
/** What needs no collector. tests/interop/otlp_test.ts has the rest. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { Collector } from "../../../../src/broker/metrics/otlp/collector.ts";
import { loadBrokerConfiguration } from "../../../../src/config/broker_config.ts";
import { sourceOfPairs } from "../../../../src/config/sources.ts";

const otlpOf = (...pairs: string[]) =>
  loadBrokerConfiguration({ overriding: [sourceOfPairs("test", ["metricsExporterType=1", ...pairs])] })
    .configuration.settings.metrics?.otlp;

test("a target is required, uses TLS by default, and a bad header is not echoed", () => {
  const target = "metricsGrpcExporterTarget=httpd.example:4317";
  assert.equal(otlpOf(target)?.origin, "https://httpd.example:4317");
  assert.throws(() => otlpOf(), /metricsGrpcExporterTarget.*host:port/);
  assert.throws(() => otlpOf("metricsGrpcExporterTarget=ftp://a"), /host:port/);
  assert.throws(
    () => otlpOf(target, "metricsGrpcExporterHeader=hunter2"),
    ({ message }: Error) => message.includes("name:value") && !message.includes("hunter2"),
  );
  assert.equal(otlpOf("metricsExporterType=PROM", "metricsGrpcExporterHeader=hunter2"), undefined);
});

test("a push to a server that is silent, or no collector, fails", async () => {
  for (const answer of [undefined, "HTTP/1.1 400 Bad Request\r\n\r\n"]) {
    const sockets: Socket[] = [];
    const server = createServer((socket) => {
      sockets.push(socket.on("error", () => {}).resume());
      if (answer !== undefined) socket.end(answer);
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const collector = new Collector({ origin, headers: {}, timeoutMs: 100, trustCertPath: undefined });
    try {
      await assert.rejects(collector.export(new Uint8Array(1)), answer ? /./ : /no response within 100 ms/);
    } finally {
      collector.close();
      for (const socket of sockets) socket.destroy();
      await once(server.close(), "close");
    }
  }
});
