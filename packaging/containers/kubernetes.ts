// SPDX-License-Identifier: Apache-2.0
import { stringify } from "yaml";
import { yamlText } from "../../src/cli/admin/deployment/server_settings.ts";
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
} from "./cluster.ts";

const VOLUME = "/data";
const ETCD_FILES = "/etc/etcd";
const NONROOT = 65532;

const HEAD = `# ${GENERATED}
# Automatic failover: three members of etcd, three name servers and a set of three brokers. No access control, no TLS.
# Build and load the image first: conf/docker/Dockerfile. The pods of each kind need three nodes.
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
  /** Mounted at `ETCD_FILES`. */
  readonly files?: Readonly<Record<string, string>>;
}

export function kubernetesFile(): string {
  const all = containersOf((name, index) => `${nameOf(name)}-${index}.${nameOf(name)}`, VOLUME);
  const of = (kind: Container["kind"]) => all.filter((container) => container.kind === kind);
  const workloads = [etcd(of("etcd")), nameServer(of("namesrv")[0]), broker(of("broker")[0])];
  const documents = workloads.flatMap(objectsOf)
    .map((object) => stringify(object, { lineWidth: 0, aliasDuplicateObjects: false }));
  return HEAD + documents.join("---\n");
}

function etcd(members: readonly Container[]): Workload {
  return {
    name: nameOf("etcd"),
    ports: { client: PORTS.etcd, peer: PORTS.etcdPeer },
    storage: "8Gi",
    files: Object.fromEntries(
      members.map((member) => [`${podNameOf(member)}.yml`, yamlText(member.settings)]),
    ),
    container: {
      image: ETCD_IMAGE,
      command: [ETCD_PROGRAM],
      args: [`--config-file=${ETCD_FILES}/$(POD_NAME).yml`],
      env: [fromField("POD_NAME", "metadata.name")],
      readinessProbe: { httpGet: { path: "/health", port: "client" }, periodSeconds: 5 },
      resources: resources("100m", "128Mi", "512Mi"),
    },
  };
}

function nameServer({ settings }: Container): Workload {
  return {
    name: nameOf("namesrv"),
    ports: { remoting: PORTS.nameServer, controller: PORTS.controller, metrics: PORTS.controllerMetrics },
    storage: "1Gi",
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

function podOf({ name, ports, container, files }: Workload): object {
  const apart = { topologyKey: "kubernetes.io/hostname", labelSelector: { matchLabels: { app: name } } };
  return {
    terminationGracePeriodSeconds: 120,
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
        ...files ? [{ name: "files", mountPath: ETCD_FILES }] : [],
      ],
    }],
    ...files && { volumes: [{ name: "files", configMap: { name } }] },
  };
}
