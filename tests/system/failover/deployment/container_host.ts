// SPDX-License-Identifier: Apache-2.0
/**
 * Runs the command lines of containers on machines, without a container engine. A hosts file stands for its DNS,
 * and a directory for each volume. Call it inside `Network.enter`.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ETCD_PROGRAM } from "../../../../packaging/containers/cluster.ts";
import { CONTAINER_HOSTS } from "../../../../src/cli/admin/cluster/container_secrets.ts";
import { sh } from "../../../../src/deploy/ssh.ts";
import { Rmq } from "../../../unit/cli/admin/rmq.ts";
import { atExit, type Child } from "../../../harness/processes/child.ts";
import { rmqCommand } from "../../../harness/processes/rmq.ts";
import { type Host, spawnOn } from "../server.ts";

export const conf = (path: string) => new URL(`../../../../conf/${path}`, import.meta.url);

export interface Container {
  readonly name: string;
  readonly machine: number;
  readonly commandAt: (ip: string) => string[];
  /** Port and path of each probe, that of readiness first. */
  readonly probes: readonly string[];
}

export class ContainerHost {
  readonly home = mkdtempSync(join(tmpdir(), "rmq-containers-"));
  /** The folder of `rmq cluster secrets`. */
  readonly secrets = join(this.home, "secrets");
  readonly nameServers: string;

  constructor(readonly hosts: readonly Host[], platform: keyof typeof CONTAINER_HOSTS) {
    atExit(() => rmSync(this.home, { recursive: true, force: true }));
    const hostOf = CONTAINER_HOSTS[platform];
    this.nameServers = hosts.map((_, index) => `${hostOf("namesrv", index)}:9876`).join(";");
    const lines = hosts.flatMap(({ ip }, index) =>
      ["etcd", "namesrv", "broker-a"].map((name) => `${ip} ${hostOf(name, index)}\n`)
    );
    writeFileSync(join(this.home, "hosts"), ["127.0.0.1 localhost\n", ...lines].join(""));
    // `ip netns exec` has given this process mounts of its own, which the containers inherit.
    execFileSync("mount", ["--bind", join(this.home, "hosts"), "/etc/hosts"]);
  }

  start({ name, machine, commandAt }: Container, ip = this.hosts[machine].ip): Child {
    const [first, ...rest] = commandAt(ip);
    const command = first === ETCD_PROGRAM ? ["etcd", ...rest] : [...rmqCommand(), first, ...rest];
    const script = sh`HOME=${this.home} exec setsid ${command} 2>&1`;
    const child = spawnOn(this.hosts[machine], name, ["sh", "-c", script]);
    child.onLine((line) => console.log(`${name}| ${line}`));
    return child;
  }

  /** @param filesOf the contents of a ConfigMap or of the Secret, by key */
  podOf(name: string, spec, filesOf: (kind: "ConfigMap" | "Secret") => Record<string, string>): Container {
    const [{ command = [], args, env = [], ports, volumeMounts, ...rest }] = spec.containers;
    const directoryOf = (volume: string) => join(this.home, name, volume);
    const mounted = (text: string) =>
      volumeMounts.reduce(
        (text, one) => text.replaceAll(`${one.mountPath}/`, `${directoryOf(one.name)}/`),
        text,
      );
    for (const volume of volumeMounts) mkdirSync(directoryOf(volume.name), { recursive: true });
    for (const volume of spec.volumes) {
      const files = volume.configMap
        ? Object.entries(filesOf("ConfigMap")).map(([key, text]) => [key, mounted(text)])
        : volume.secret?.items.map(({ key, path }) => [path, filesOf("Secret")[key]]) ?? [];
      for (const [path, text] of files) writeFileSync(join(directoryOf(volume.name), path), text);
    }
    const expanded = (word: string, ip: string) => {
      const fields = { "metadata.name": name, "status.podIP": ip };
      return env.reduce(
        (text, one) => text.replaceAll(`$(${one.name})`, fields[one.valueFrom.fieldRef.fieldPath]),
        word,
      );
    };
    return {
      name,
      machine: Number(name.at(-1)),
      commandAt: (ip) => [...command, ...args].map((word) => mounted(expanded(word, ip))),
      probes: [rest.readinessProbe, rest.livenessProbe].filter(Boolean).map(({ httpGet }) =>
        ports.find((port) => port.name === httpGet.port).containerPort + httpGet.path
      ),
    };
  }

  /** How clients connect as the administrator. */
  get connection() {
    return {
      nameServers: this.nameServers,
      credentials: {
        accessKey: "admin",
        secretKey: readFileSync(join(this.secrets, "secrets/admin.secret"), "utf8").trim(),
      },
      tls: { trustCertPath: join(this.secrets, "ca.pem") },
    };
  }

  /** Runs a command with no other options than these. */
  run(...args: string[]) {
    return new Rmq("").run(args, { environment: { HOME: this.home } });
  }

  asAdministrator(...args: string[]) {
    return this.run(
      ...args,
      ...["-n", this.nameServers, "--timeout", "30s", "--tls-ca", join(this.secrets, "ca.pem")],
      ...["--access-key", "admin", "--secret-key-file", join(this.secrets, "secrets/admin.secret")],
    );
  }

  async members(): Promise<{ count: number; inSync: number; master: string }> {
    const { out } = await this.asAdministrator("broker", "set");
    const rows = out.split("\n").filter((line) => /:10911 /.test(line));
    return {
      count: rows.length,
      inSync: rows.filter((row) => /(master|slave) +yes/.test(row)).length,
      master: /(\S+):10911 +master/.exec(out)?.[1] ?? "",
    };
  }
}
