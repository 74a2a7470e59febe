// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { loadProxyConfiguration } from "../../../src/config/proxy_config.ts";

const NAME_SERVER = { namesrvAddr: "127.0.0.1:9876" };
const INNER = { innerClientAuthenticationCredentials: '{"accessKey":"proxy","secretKey":"secret"}' };

function load(content) {
  const directory = mkdtempSync(join(tmpdir(), "rmq-proxy-"));
  try {
    const file = join(directory, "rmq-proxy.json");
    writeFileSync(
      file,
      typeof content === "string" ? content : JSON.stringify({ ...NAME_SERVER, ...content }),
    );
    return loadProxyConfiguration({ file });
  } finally {
    rmSync(directory, { recursive: true });
  }
}

test("Apache's file for a proxy with access control is understood", () => {
  const { settings, warnings } = load({
    rocketMQClusterName: "Orders",
    proxyMode: "cluster",
    grpcServerPort: 9081,
    remotingListenPort: 8080,
    remotingHeartbeatThreadPoolNums: 4,
    authenticationEnabled: true,
    authenticationMetadataProvider: "org.apache.rocketmq.proxy.auth.ProxyAuthenticationMetadataProvider",
    authorizationEnabled: true,
    ...INNER,
  });
  const { clusterName, grpcPort, authorizationEnabled, innerCredentials } = settings;
  assert.deepEqual([clusterName, grpcPort, authorizationEnabled, innerCredentials.accessKey], [
    "Orders",
    9081,
    true,
    "proxy",
  ]);
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], /no effect in a proxy: remotingHeartbeatThreadPoolNums\.$/);
  assert.deepEqual(settings.remotingPort, { listenPort: 8080, advertised: {}, sendsProxyHeader: false });
});

test("remotingAccessAddr is a host, with or without a port", () => {
  const advertisedOf = (remotingAccessAddr) =>
    load({ remotingListenPort: 8080, remotingAccessAddr }).settings.remotingPort.advertised;
  assert.deepEqual(["", "mq.example.com", "10.0.0.1:443", "fd00::1", "[fd00::1]:443"].map(advertisedOf), [
    {},
    { host: "mq.example.com" },
    { host: "10.0.0.1", port: 443 },
    { host: "fd00::1" },
    { host: "fd00::1", port: 443 },
  ]);
});

test("a proxy starts without its remoting port if that is not asked for, or a value is invalid", () => {
  for (
    const [keys, warning] of [
      [{ remotingAccessAddr: "mq" }, /no effect in a proxy: remotingAccessAddr/],
      [{ remotingListenPort: -1 }, /remotingListenPort is -1, which is not a port/],
      [{ remotingListenPort: 65536 }, /not a port/],
      [{ remotingListenPort: 8080, remotingAccessAddr: "http://mq" }, /must be a host or host:port/],
      [{ remotingListenPort: 8080, remotingAccessAddr: "mq:0" }, /must be a host or host:port/],
      [{ remotingListenPort: 8080, remotingSendProxyProtocol: "v2" }, /must be true or false/],
    ]
  ) {
    const { settings, warnings } = load(keys);
    assert.equal(settings.remotingPort, undefined);
    assert.match(warnings.join(), warning);
  }
});

test("the metrics port listens on bindAddress, unless it has a host of its own", () => {
  const keys = { metricsExporterType: "PROM", bindAddress: "127.0.0.2", proxyClusterName: "Edge" };
  const { settings, warnings } = load(keys);
  assert.deepEqual([settings.metrics.host, settings.metrics.port, warnings], ["127.0.0.2", 5557, []]);
  assert.equal(load({ ...keys, metricsPromExporterHost: "127.0.0.3" }).settings.metrics.host, "127.0.0.3");
});

test("a byte order mark is skipped", () => {
  assert.equal(load(`\ufeff${JSON.stringify(NAME_SERVER)}`).settings.nameServerAddresses.length, 1);
});

test("the older names of the certificate's keys are honoured", () => {
  const { server } = load({ grpcTlsCertPath: "/own.crt", grpcTlsKeyPath: "/own.key" }).settings.tls;
  assert.deepEqual([server.certPath, server.keyPath], ["/own.crt", "/own.key"]);
});

const REJECTED = [
  [{ grpcTlsCertFile: "/own.crt" }, /grpcTlsCertFile is not a key/],
  [{ uathenticationEnabled: true }, /uathenticationEnabled is not a key/],
  ["namesrvAddr=127.0.0.1:9876", /not valid JSON/],
  ['{\n"a": 1\n"b": "hush"}', /rmq-proxy.json:3: this is not valid JSON at column 1\.$/],
  ['{\n"a"：1}', /rmq-proxy.json:2: .*use ASCII punctuation/],
  ['{\n"namesrvAddr": "a:1",\n"enableACL": "yes"}', /rmq-proxy.json:3: enableACL=yes must be true or false/],
  ["[]", /one JSON object/],
  [{ proxyMode: "LOCAL" }, /rmq broker --enable-proxy/],
  [{ grpcServerPort: "http" }, /grpcServerPort/],
  [{ authenticationEnable: true }, /authenticationEnable is not a key/],
  [{ authenticationEnabled: true }, /set innerClientAuthenticationCredentials/],
  [{ metricsExporterType: "OTLP_GRPC" }, /metricsGrpcExporterTarget/],
  [INNER, /any client could act/],
  [{ authenticationEnabled: true, authenticationProvider: "com.example.Own", ...INNER }, /Java classes/],
];
for (const [content, reason] of REJECTED) {
  test(`a proxy does not start with ${JSON.stringify(content)}`, () =>
    assert.throws(() => load(content), reason));
}
