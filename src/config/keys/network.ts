// SPDX-License-Identifier: Apache-2.0
import { area, ignored, ignoredKey, key } from "../key.ts";
import { count, host, int, port, seconds } from "../kinds.ts";

/** Netty's keys, shared by brokers and name servers. */
export const nettyKeys = {
  bindAddress: key(host(), "0.0.0.0").as("bindAddress")
    .doc("Local address to listen on; 0.0.0.0 means all, including IPv6."),
  serverChannelMaxIdleTimeSeconds: key(seconds(), 120)
    .as("connectionMaxIdleMs", (seconds) => seconds * 1000 || Infinity)
    .doc("Close a connection after this long without traffic; 0: never."),
  ...ignored(`
    serverWorkerThreads=8  serverCallbackExecutorThreads=0  serverSelectorThreads=3
    serverOnewaySemaphoreValue=256  serverAsyncSemaphoreValue=64  serverSocketSndBufSize:bytes=0
    serverSocketRcvBufSize:bytes=0  serverSocketBacklog=1024  serverNettyWorkerGroupEnable=true
    serverPooledByteBufAllocatorEnable=true  useEpollNativeSelector=false  enableShutdownGracefully=false
    shutdownWaitTimeSeconds:s=30  writeBufferHighWaterMark:bytes=0  writeBufferLowWaterMark:bytes=0
    clientWorkerThreads=4
  `),
  clientCallbackExecutorThreads: ignoredKey(count(), {
    words: "processors",
    of: (machine) => String(machine.processors),
  }),
  ...ignored(`
    clientOnewaySemaphoreValue=65535  clientAsyncSemaphoreValue=65535  connectTimeoutMillis:ms=3000
    channelNotActiveInterval:ms64=60000  isScanAvailableNameSrv=true  scanAvailableNameSrv:flag
    clientChannelMaxIdleTimeSeconds:s=120  clientSocketSndBufSize:bytes=0  clientSocketRcvBufSize:bytes=0
    clientPooledByteBufAllocatorEnable=false  clientCloseSocketIfTimeout=true
    socksProxyConfig:text={}  disableCallbackExecutor=false  disableNettyWorkerGroup=false
    maxReconnectIntervalTimeSeconds:s64=60  enableReconnectForGoAway=true
  `),
};

export const networkArea = area("Network", {
  listenPort: key(port(), 10911, { important: true }).as("listenPort")
    .doc('Port for clients. The port two below it is opened too, for older clients\' "VIP channel".'),
  haListenPort: key(int("port", -1, 65535), {
    words: "listenPort + 1",
    of: (_, textOf) => String(portAbove(Number(textOf("listenPort")))),
  }).doc("Port for slaves; 0 or less means the default."),
  brokerIP1: key(host(), { words: "this machine's address", of: (machine) => machine.localAddress }, {
    important: true,
  }).as("advertisedHost")
    .doc("Address advertised to clients. Set it in a container or on a machine with several addresses."),
  brokerIP2: key(host(), { words: "this machine's address", of: (machine) => machine.localAddress })
    .as("haAdvertisedHost").doc("Address advertised to slaves."),
  ...nettyKeys,
});

/** The next port, or 0 (any free port) if `port` is 0 or the highest. */
export function portAbove(port: number): number {
  return port > 0 && port < 65535 ? port + 1 : 0;
}
