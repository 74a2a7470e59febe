// SPDX-License-Identifier: Apache-2.0
import { splitAddresses } from "../../base/net/addresses.ts";
import { area, ignored, key, type ValuesOf } from "../key.ts";
import { flag, isHostAndPort, kind, ms, port, text } from "../kinds.ts";
import { chooseLocalAddress } from "../local_address.ts";

const endpoints = () => ({
  ...kind("URLs", "URLs separated by ;, such as http://10.0.0.1:2379;http://10.0.0.2:2379", (value) => {
    const items = splitAddresses(value);
    const isOrigin = (item: string) => /^https?:\/\/[^/@?#]+\/?$/.test(item) && URL.canParse(item);
    return items.every(isOrigin) ? items.map((item) => new URL(item).origin) : undefined;
  }),
  isList: true,
});

const groupName = () =>
  kind("text", "letters, digits, _, . and -", (value) => /^[\w.-]{1,127}$/.test(value) ? value : undefined);

const address = () =>
  kind("address", "host:port", (value) => value === "" || isHostAndPort(value) ? value : undefined);

const file = () => key(text("path"), "");

export const controllerArea = area("Controller", {
  enableControllerInNamesrv: key(flag(), false).doc(
    "Also run a controller, which elects the masters of broker sets.",
  ),
  controllerType: key(text("etcd"), "etcd").doc(
    "Where controllers keep their state. Only etcd is supported.",
  ),
  controllerListenPort: key(port(), 9878).doc("Port for brokers (their controllerAddr) and tools."),
  controllerAdvertisedAddress: key(address(), "")
    .doc("The host:port at which brokers reach this controller, if an address translation lies between."),
  controllerGroup: key(groupName(), "default")
    .doc("Controllers with the same group share the keys under /rmq/GROUP/ in etcd."),
  controllerEtcdEndpoints: key(endpoints(), "").doc(
    "The client URLs of all members of etcd, version 3.4 or later.",
  ),
  controllerEtcdUser: key(text(), "").doc("A user of etcd who may read and write the group's keys."),
  controllerEtcdPassword: key(text(), undefined, { secret: true }).doc("That user's password."),
  controllerEtcdTrustCertPath: file().doc(
    "Authorities for etcd's certificates (PEM). If empty, the public ones.",
  ),
  controllerEtcdCertPath: file()
    .doc("A client certificate for etcd (PEM). If etcd has users, it must have no common name."),
  controllerEtcdKeyPath: file().doc("The private key of that certificate (PEM)."),
  controllerPreferredMasterDelay: key(ms(0), 0).doc(
    "Move a master back to the member with the lowest brokerElectionPriority once that has been in sync for " +
      "this long; 0: never.",
  ),
  controllerMetricsPort: key(port(), 0).doc("HTTP port for Prometheus, /healthz and /readyz; 0 disables it."),
  ...ignored(`
    controllerDLegerGroup:text  controllerDLegerPeers:text  controllerDLegerSelfId:text
    controllerStorePath:path  controllerThreadPoolNums:count  controllerRequestThreadPoolQueueCapacity:count
    mappedFileSize:bytes  electMasterMaxRetryCount:count  enableElectUncleanMaster:flag
    isProcessReadEvent:flag  processReadEvent:flag  notifyBrokerRoleChanged:flag
    scanInactiveMasterInterval:ms64  jRaftElectionTimeoutMs:ms  jRaftScanWaitTimeoutMs:ms
    jRaftSnapshotIntervalSecs:count  jRaftGroupId:text  jRaftServerId:text  jRaftInitConf:text
    jRaftControllerRPCAddr:text
  `),
}, "See [automatic failover](../deploy/failover.md). These keys can't be changed over the network.");

type Values = ValuesOf<typeof controllerArea.keys> & {
  readonly listenPort: number;
  readonly bindAddress: string;
};

/** Undefined unless the name server runs a controller. */
export function controllerSettings(values: Values) {
  if (!values.enableControllerInNamesrv) return undefined;
  const { controllerEtcdUser: name, controllerEtcdPassword: password = "" } = values;
  return {
    /** Names this controller to the others. */
    host: ["0.0.0.0", "::"].includes(values.bindAddress) ? chooseLocalAddress().address : values.bindAddress,
    listenPort: values.controllerListenPort,
    advertisedAddress: values.controllerAdvertisedAddress || undefined,
    group: values.controllerGroup,
    preferredMasterDelayMs: values.controllerPreferredMasterDelay,
    metricsPort: values.controllerMetricsPort,
    etcd: {
      endpoints: values.controllerEtcdEndpoints,
      user: name === "" ? undefined : { name, password },
      tls: {
        trustCertPath: values.controllerEtcdTrustCertPath || undefined,
        certPath: values.controllerEtcdCertPath || undefined,
        keyPath: values.controllerEtcdKeyPath || undefined,
        verifiesHostname: true,
      },
    },
  };
}

const NEEDS_ETCD =
  "rmq's controllers keep their state in etcd, not in DLedger or jRaft: set controllerType=etcd " +
  "and controllerEtcdEndpoints=http://HOST:2379;…, or run Apache's controllers beside the name servers";

export function controllerContradiction(values: Values) {
  if (!values.enableControllerInNamesrv) return undefined;
  const { controllerEtcdEndpoints: urls, controllerListenPort } = values;
  if (values.controllerType.toLowerCase() !== "etcd") return { key: "controllerType", reason: NEEDS_ETCD };
  if (urls.length === 0) return { key: "enableControllerInNamesrv", reason: NEEDS_ETCD };
  if (controllerListenPort !== 0 && controllerListenPort === values.listenPort) {
    return { key: "controllerListenPort", reason: "the controller needs another port than listenPort" };
  }
  if (!values.controllerEtcdUser !== !values.controllerEtcdPassword) {
    return { key: "controllerEtcdUser", reason: "it must be set together with controllerEtcdPassword" };
  }
  const hasTlsFiles = values.controllerEtcdTrustCertPath || values.controllerEtcdCertPath;
  if (hasTlsFiles && urls.some((url) => url.startsWith("http:"))) {
    return {
      key: "controllerEtcdEndpoints",
      reason: "certificates are given, so the URLs must begin with https://",
    };
  }
  return undefined;
}
