// SPDX-License-Identifier: Apache-2.0
import { area, clamp, ignored, ignoredKey, key } from "../key.ts";
import { authority, count, flag, long, ms, name, nameServers } from "../kinds.ts";

export const registrationArea = area("Name servers", {
  namesrvAddr: key(nameServers(), {
    words: "$NAMESRV_ADDR",
    of: (machine) => machine.environment.NAMESRV_ADDR ?? "",
  }, { important: true, live: true }).as("nameServerAddresses")
    .doc(
      "Name servers as host:port, separated by semicolons, commas or blanks. The broker registers with each.",
    ),
  fetchNamesrvAddrByAddressServer: key(flag(), false, { important: true })
    .doc("If namesrvAddr is empty, fetch the name server list from an HTTP address server."),
  rmqAddressServerDomain: key(authority(), "jmenv.tbsite.net")
    .doc("Host or host:port of the address server; the default port is 8080."),
  rmqAddressServerSubGroup: key(name(), "nsaddr").doc("Path on the address server, after /rocketmq/."),
  ...ignored(`
    fetchNamesrvAddrInterval:ms64=10000  *fetchNameSrvAddrByDnsLookup=false
    updateNameServerAddrPeriod:ms=120000
  `),
  registerNameServerPeriod: key(ms(1), 30000).as("registerIntervalMs", clamp(10_000, 60_000))
    .doc("How often the broker registers. Clamped to 10000–60000."),
  registerBrokerTimeoutMills: key(ms(1), 24000).as("registerTimeoutMs")
    .doc("Timeout for a registration request."),
  forceRegister: key(flag(), true)
    .doc(
      "If true, all topics are sent at every period; if false, only when a name server has another version. " +
        "Unless the key is set, an rmq name server that proves that it has these routes is not sent them again.",
    ),
  enableSingleTopicRegister: key(flag(), false, { live: true }).as("singleTopicRegister")
    .doc("Register a changed topic with a request of its own, which needs name servers of 5.0 or later."),
  enableSplitRegistration: ignoredKey(flag(), false)
    .doc("A registration is always split if it does not fit into one frame."),
  splitRegistrationSize: ignoredKey(count(1), 800),
  enableSplitMetadata: key(flag(), true, { live: true })
    .doc("Return topics and groups in pages to peers that ask for paging."),
  splitMetadataSize: key(count(1), 2000, { live: true }).doc("Maximum topics or groups per page."),
  ...ignored(`compressedRegister=false`),
  compatibleWithOldNameSrv: key(flag(), true)
    .doc("Send heartbeats in a form that 4.x name servers understand."),
  brokerHeartbeatInterval: key(ms(1), 1000)
    .doc("Pause between heartbeats to name servers, with enableSlaveActingMaster."),
  ...ignored(`sendHeartbeatTimeoutMillis:ms=1000`),
  brokerNotActiveTimeoutMillis: key(long("ms", 1), 10000)
    .doc("With enableSlaveActingMaster, name servers drop the broker after this long without a heartbeat."),
});
