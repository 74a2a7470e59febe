// SPDX-License-Identifier: Apache-2.0
import { loadProxyConfiguration } from "../../../src/config/proxy_config.ts";
import { sourceOfPairs } from "../../../src/config/sources.ts";
import { startProxy } from "../../../src/proxy/proxy.ts";
import { TestClient } from "../grpc/client.ts";

export async function openProxy({ cluster, defer }, ...pairs) {
  const { settings } = loadProxyConfiguration({
    overriding: [sourceOfPairs("test", [
      "bindAddress=127.0.0.1",
      `namesrvAddr=${cluster.nameServer.address}`,
      "grpcClientConsumerMinLongPollingTimeoutMillis=0",
      ...pairs,
    ])],
  });
  const proxy = await startProxy(settings, 0);
  defer(() => proxy.stop());
  const connect = () => {
    const client = new TestClient(`http://127.0.0.1:${proxy.port}`);
    defer(() => client.close());
    return client;
  };
  return { proxy, connect };
}
