// SPDX-License-Identifier: Apache-2.0
import { stringify } from "yaml";
import { ACCOUNTS_FILE, CONTAINER_HOSTS, MOUNTED } from "../../src/cli/admin/cluster/container_secrets.ts";
import { yamlText } from "../../src/deploy/server_settings.ts";
import { ETCD_STOP_SECONDS } from "../../src/deploy/units.ts";
import {
  argumentsOf,
  BROKER_PORTS,
  type Container,
  containersOf,
  ETCD_IMAGE,
  ETCD_PROGRAM,
  GENERATED,
  PORTS,
  RMQ_IMAGE,
  SECRET_FILES,
} from "./cluster.ts";

const VOLUME = "/data";
const ETCD_FILES = "/etc/etcd";
const NONROOT = 65532;
const SECRET = "rmq-ha";
const SECRETS_OF_RMQ = [ACCOUNTS_FILE, "password.key", "ca.pem", "server.pem", "server.key"];
const SECRETS_OF_ETCD = ["etcd-ca.pem", "etcd.pem", "etcd.key"];
/** A probe has no certificate, so etcd serves its health and metrics, and nothing else, on a plain port. */
const ETCD_METRICS_PORT = 2381;

const HEAD = `# ${GENERATED}
# Automatic failover: three members of etcd, three name servers and a set of three brokers, with access control and TLS.
# Build and load the image first: conf/docker/Dockerfile. The pods of each kind need three nodes, and this Secret:
#   rmq cluster secrets ${SECRET} kubernetes && kubectl create secret generic ${SECRET} --from-file=${SECRET}/${MOUNTED}
# Remoting clients use rmq-ha-namesrv-0.rmq-ha-namesrv:9876, and the same with -1 and -2.
`;

const nameOf = (server: string) => `rmq-ha-${server}`;
const podNameOf = ({ host }: Container) => host.split(".")[0];
const fromField = (name: string, fieldPath: string) => ({ name, valueFrom: { fieldRef: { fieldPath } } });
const resources = (cpu: string, memory: string, limit: string) => ({
  requests: { cpu, memory },
  limits: { memory: limit },
});

interface Workload {
  readonly name: string;
  readonly ports: Readonly<Record<string, number>>;
  readonly storage: string;
  readonly container: object;
  readonly stopSeconds?: number;
  /** The keys of the Secret that its pods may read. */
  readonly secrets: readonly string[];
  /** Mounted at `ETCD_FILES`. */
  readonly files?: Readonly<Record<string, string>>;
}

export function kubernetesFile(): string {
  const all = containersOf(CONTAINER_HOSTS.kubernetes, VOLUME);
  const of = (kind: Container["kind"]) => all.filter((container) => container.kind === kind);
  const workloads = [etcd(of("etcd")), nameServer(of("namesrv")[0]), broker(of("broker")[0])];
  const documents = workloads.flatMap(objectsOf)
    .map((object) => stringify(object, { lineWidth: 0, aliasDuplicateObjects: false }));
  return HEAD + documents.join("---\n");
}

function etcd(members: readonly Container[]): Workload {
  const metrics = { "listen-metrics-urls": `http://0.0.0.0:${ETCD_METRICS_PORT}` };
  return {
    name: nameOf("etcd"),
    ports: { client: PORTS.etcd, peer: PORTS.etcdPeer, metrics: ETCD_METRICS_PORT },
    storage: "8Gi",
    secrets: SECRETS_OF_ETCD,
    stopSeconds: ETCD_STOP_SECONDS,
    files: Object.fromEntries(
      members.map((member) => [`${podNameOf(member)}.yml`, yamlText({ ...member.settings, ...metrics })]),
    ),
    container: {
      image: ETCD_IMAGE,
      command: [ETCD_PROGRAM],
      args: [`--config-file=${ETCD_FILES}/$(POD_NAME).yml`],
      env: [fromField("POD_NAME", "metadata.name")],
      readinessProbe: { httpGet: { path: "/health", port: "metrics" }, periodSeconds: 5 },
      resources: resources("100m", "128Mi", "512Mi"),
    },
  };
}

function nameServer({ settings }: Container): Workload {
  return {
    name: nameOf("namesrv"),
    ports: { remoting: PORTS.nameServer, controller: PORTS.controller, metrics: PORTS.controllerMetrics },
    storage: "1Gi",
    secrets: [...SECRETS_OF_RMQ, ...SECRETS_OF_ETCD],
    container: {
      image: RMQ_IMAGE,
      // The volume also keeps the keys that are changed at run time.
      args: argumentsOf("namesrv", { ...settings, configStorePath: `${VOLUME}/namesrv.properties` }),
      readinessProbe: { httpGet: { path: "/readyz", port: "metrics" }, periodSeconds: 5 },
      livenessProbe: {
        httpGet: { path: "/healthz", port: "metrics" },
        periodSeconds: 10,
        failureThreshold: 6,
      },
      resources: resources("50m", "96Mi", "256Mi"),
    },
  };
}

function broker({ name, settings }: Container): Workload {
  const { port, grpcPort, mqttPort, amqpPort, metricsPort } = BROKER_PORTS;
  // A member keeps its id when its pod gets another address. Clients of every namespace reach that address.
  const ofAnyPod = { brokerIP1: "$(POD_IP)", brokerIP2: "$(POD_IP)", brokerElectionPriority: undefined };
  const health = { path: "/healthz", port: "metrics" };
  return {
    name: nameOf(name),
    ports: {
      remoting: port,
      ha: port + 1,
      grpc: grpcPort,
      mqtt: mqttPort,
      amqp: amqpPort,
      metrics: metricsPort,
    },
    storage: "100Gi",
    secrets: SECRETS_OF_RMQ,
    container: {
      image: RMQ_IMAGE,
      args: argumentsOf("broker", { ...settings, ...ofAnyPod }),
      env: [fromField("POD_IP", "status.podIP")],
      readinessProbe: { httpGet: { path: "/readyz", port: "metrics" }, periodSeconds: 5 },
      // A day: recovery may have to read the whole log, and starts over if it is interrupted.
      startupProbe: { httpGet: health, periodSeconds: 2, failureThreshold: 43200 },
      livenessProbe: { httpGet: health, periodSeconds: 10, failureThreshold: 6 },
      resources: resources("500m", "512Mi", "1Gi"),
    },
  };
}

function objectsOf(workload: Workload): object[] {
  const { name, ports, files } = workload;
  const labels = { app: name };
  const object = (apiVersion: string, kind: string, rest: object) => ({
    apiVersion,
    kind,
    metadata: { name, labels },
    ...rest,
  });
  const service = {
    clusterIP: "None",
    // The members find each other before any is ready.
    publishNotReadyAddresses: true,
    selector: labels,
    ports: Object.entries(ports).map(([name, port]) => ({ name, port })),
  };
  const statefulSet = {
    serviceName: name,
    replicas: 3,
    podManagementPolicy: "Parallel",
    // Readiness does not show that all brokers have registered.
    minReadySeconds: 35,
    selector: { matchLabels: labels },
    template: { metadata: { labels }, spec: podOf(workload) },
    volumeClaimTemplates: [{
      metadata: { name: "data" },
      spec: { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: workload.storage } } },
    }],
  };
  return [
    object("v1", "Service", { spec: service }),
    ...files ? [object("v1", "ConfigMap", { data: files })] : [],
    object("policy/v1", "PodDisruptionBudget", {
      spec: { maxUnavailable: 1, selector: { matchLabels: labels } },
    }),
    object("apps/v1", "StatefulSet", { spec: statefulSet }),
  ];
}

function podOf({ name, ports, container, files, secrets, stopSeconds = 120 }: Workload): object {
  const apart = { topologyKey: "kubernetes.io/hostname", labelSelector: { matchLabels: { app: name } } };
  return {
    terminationGracePeriodSeconds: stopSeconds,
    enableServiceLinks: false,
    securityContext: {
      runAsNonRoot: true,
      runAsUser: NONROOT,
      fsGroup: NONROOT,
      fsGroupChangePolicy: "OnRootMismatch",
      seccompProfile: { type: "RuntimeDefault" },
    },
    affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [apart] } },
    containers: [{
      name: "server",
      imagePullPolicy: "IfNotPresent",
      ...container,
      ports: Object.entries(ports).map(([name, containerPort]) => ({ name, containerPort })),
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ["ALL"] } },
      volumeMounts: [
        { name: "data", mountPath: VOLUME },
        { name: "secrets", mountPath: SECRET_FILES, readOnly: true },
        ...files ? [{ name: "files", mountPath: ETCD_FILES }] : [],
      ],
    }],
    volumes: [
      {
        name: "secrets",
        secret: { secretName: SECRET, defaultMode: 0o440, items: secrets.map((key) => ({ key, path: key })) },
      },
      ...files ? [{ name: "files", configMap: { name } }] : [],
    ],
  };
}
