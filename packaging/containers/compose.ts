// SPDX-License-Identifier: Apache-2.0
import { posix } from "node:path";
import { stringify } from "yaml";
import { CONTAINER_HOSTS } from "../../src/cli/admin/cluster/container_secrets.ts";
import { ETCD_STOP_SECONDS } from "../../src/deploy/units.ts";
import {
  argumentsOf,
  type Container,
  containersOf,
  ETCD_IMAGE,
  ETCD_PROGRAM,
  GENERATED,
  RMQ_IMAGE,
  SECRET_FILES,
} from "./cluster.ts";

/** Docker makes root the owner of a volume whose directory is not in the image. */
const VOLUME = "/home/nonroot";

/** The rest of the volume holds the authorities' keys, which no server may read. */
const SERVERS_SECRETS = {
  type: "volume",
  source: "secrets",
  target: SECRET_FILES,
  read_only: true,
  // The folder does not exist yet when containers are created, which is when Docker would copy into it.
  volume: { subpath: posix.basename(SECRET_FILES), nocopy: true },
};

const HEAD = `# ${GENERATED}
# Automatic failover: three members of etcd, three name servers and a set of three brokers, with access control and TLS.
#   deno task build && docker compose -f conf/docker/failover.yml up
# The service secrets puts ca.pem and the password of admin, secrets/admin.secret, into the volume of that name.
# Remoting clients use namesrv-1:9876;namesrv-2:9876;namesrv-3:9876. Give the others all three brokers, broker-a-1
# to broker-a-3: gRPC on port 8081, MQTT on 1883 and JMS on 5672.
# For clients outside this network, publish each broker's ports and set brokerIP1 (docs/deploy/containers.md).
`;

export function composeFile(): string {
  const containers = containersOf(CONTAINER_HOSTS.compose, VOLUME);
  // The image is in no registry: this service builds it for all.
  const secrets = {
    image: RMQ_IMAGE,
    build: { context: "../..", dockerfile: "conf/docker/Dockerfile" },
    pull_policy: "build",
    command: ["cluster", "secrets", VOLUME, "compose"],
    volumes: [`secrets:${VOLUME}`],
  };
  const serviceOf = ({ kind, host, settings }: Container) => {
    const args = argumentsOf(kind, settings);
    return {
      ...kind === "etcd"
        ? { image: ETCD_IMAGE, command: [ETCD_PROGRAM, ...args] }
        : { image: RMQ_IMAGE, pull_policy: "never", command: args },
      depends_on: { secrets: { condition: "service_completed_successfully" } },
      volumes: [`${host}:${VOLUME}`, SERVERS_SECRETS],
      restart: "unless-stopped",
      stop_grace_period: kind === "etcd" ? `${ETCD_STOP_SECONDS}s` : "2m",
      ulimits: { nofile: 1048576 },
    };
  };
  return HEAD + stringify({
    name: "rmq-failover",
    services: { secrets, ...Object.fromEntries(containers.map((one) => [one.host, serviceOf(one)])) },
    volumes: { secrets: {}, ...Object.fromEntries(containers.map(({ host }) => [host, {}])) },
  }, { lineWidth: 0, aliasDuplicateObjects: false });
}
