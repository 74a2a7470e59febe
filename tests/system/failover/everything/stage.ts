// SPDX-License-Identifier: Apache-2.0
/** A set of three members with access control, TLS, tiered storage and every protocol on. */
import { randomBytes } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { messageOf } from "../../../../src/base/message_of.ts";
import { type Outcome, Rmq } from "../../../unit/cli/admin/rmq.ts";
import { Authority } from "../../../harness/certificates.ts";
import { freePort } from "../../../harness/processes/ports.ts";
import { rmqCommand } from "../../../harness/processes/rmq.ts";
import type { Network } from "../network.ts";
import { LOCAL, type Server } from "../server.ts";
import { type Properties, Site } from "../site.ts";
import { Disk } from "./disk.ts";
import type { Build, History } from "./history.ts";

export const APPLICATION = { accessKey: "shop", secretKey: "the shop's password" };
const ADMIN = { accessKey: "admin", secretKey: "admin-password" };
const INNER = { accessKey: "inner", secretKey: "inner-password" };

/** The default of `accessLeaseTime`. */
export const LEASE_MS = 30_000;
export const LOG_FILE_BYTES = 1 << 20;

/** Small files and short intervals, so that minutes hold what takes days in production. */
const BROKER_PROPERTIES = {
  authenticationEnabled: true,
  authorizationEnabled: true,
  haTlsEnable: true,
  enableLmq: true,
  enableMultiDispatch: true,
  recallMessageEnable: true,
  mappedFileSizeCommitLog: LOG_FILE_BYTES,
  mappedFileSizeConsumeQueue: 20 * 2000,
  mappedFileSizeTimerLog: 1 << 20,
  maxHashSlotNum: 5000,
  maxIndexNum: 20_000,
  maxMessageSize: 256 << 10,
  deleteWhen: Array.from({ length: 24 }, (_, hour) => String(hour).padStart(2, "0")).join(";"),
  cleanResourceInterval: 1000,
  flushConsumeQueueThoroughInterval: 3000,
  transactionTimeOut: 2000,
  transactionCheckInterval: 2000,
  transactionCheckMax: 1000,
  amqpInvisibleTimeMs: 10_000,
  maxTransferCountOnMessageInDisk: 32,
};

/** A body is an id, and perhaps a space and more. */
export const idOf = (body: Uint8Array) => parseInt(new TextDecoder().decode(body));

export interface Member {
  readonly name: string;
  readonly ip: string;
  readonly ports: Readonly<Record<"grpc" | "mqtt" | "amqp", number>>;
  readonly disk: Disk;
  /** What it and its machine's name server run from their next start. */
  build: Build;
}

export interface StageOptions {
  /** For stores, logs, backups and secrets. */
  readonly directory: string;
  readonly history: History;
  /** Without one, there are neither partitions nor full disks. */
  readonly network: Network | undefined;
  /** An executable on which the servers begin. */
  readonly released: string | undefined;
  readonly brokerProperties: Properties;
}

export class Stage {
  readonly directory: string;
  readonly history: History;
  readonly network: Network | undefined;
  readonly members: Member[] = [];
  readonly authorityPath: string;
  readonly #options: StageOptions;
  readonly #security: Properties;
  site!: Site;

  private constructor(options: StageOptions) {
    this.#options = options;
    this.directory = options.directory;
    this.history = options.history;
    this.network = options.network;
    const authority = new Authority(this.directory);
    const hosts = this.network?.hosts ?? [LOCAL];
    const { certPath, keyPath } = authority.issue("server", {
      names: hosts.map(({ ip }) => `IP:${ip}`).join(),
    });
    this.authorityPath = authority.certPath;
    this.#security = {
      initAuthenticationUser: JSON.stringify({ username: ADMIN.accessKey, password: ADMIN.secretKey }),
      innerClientAuthenticationCredentials: JSON.stringify(INNER),
      passwordKeyFile: this.secretFile("password.key", randomBytes(32).toString("base64")),
      "tls.server.mode": "enforcing",
    };
    for (const side of ["tls.server", "tls.client"]) {
      this.#security[`${side}.certPath`] = certPath;
      this.#security[`${side}.keyPath`] = keyPath;
      this.#security[`${side}.trustCertPath`] = authority.certPath;
    }
    this.secretFile("admin.secret", ADMIN.secretKey);
  }

  static async with<T>(options: StageOptions, use: (stage: Stage) => Promise<T>): Promise<T> {
    const stage = new Stage(options);
    try {
      for (const index of [0, 1, 2]) await stage.#addMember(index);
      return await stage.#run(use);
    } finally {
      for (const { disk } of stage.members) disk.unmount();
    }
  }

  serverOf(member: Member): Server {
    return this.site.brokers[this.members.indexOf(member)];
  }

  memberOf(server: Server): Member {
    return this.members[this.site.brokers.indexOf(server)];
  }

  commandOf({ build }: Member): string[] {
    return build === "released" ? [this.#options.released!] : rmqCommand();
  }

  say(line: string): void {
    console.log(`${new Date().toISOString().slice(11, 19)} ${line}`);
  }

  secretFile(name: string, text: string): string {
    const path = join(this.directory, name);
    writeFileSync(path, text, { mode: 0o600 });
    return path;
  }

  /** Runs a command as the administrator. */
  rmq(...args: string[]): Promise<Outcome> {
    const login = [
      "--access-key",
      ADMIN.accessKey,
      "--secret-key-file",
      join(this.directory, "admin.secret"),
    ];
    return new Rmq(this.site.namesrvAddr).run([...args, ...login, "--tls-ca", this.authorityPath]);
  }

  /** Repeats a command until it succeeds. */
  async insist(...args: string[]): Promise<void> {
    await this.site.until(`rmq ${args.join(" ")}`, async () => {
      const { status, err } = await this.rmq(...args);
      if (status !== 0) throw new Error(err);
      return true;
    });
  }

  /** Waits for something without which the campaign can still go on. */
  async expect(what: string, isMet: () => boolean | Promise<boolean>): Promise<boolean> {
    try {
      return await this.site.until(what, isMet);
    } catch (error) {
      this.history.add({ type: "stalled", what: messageOf(error).split("; {")[0] });
      return false;
    }
  }

  async #addMember(index: number): Promise<void> {
    const name = `broker-${index + 1}`;
    this.members.push({
      name,
      ip: (this.network?.hosts[index] ?? LOCAL).ip,
      ports: { grpc: await freePort(), mqtt: await freePort(), amqp: await freePort() },
      disk: new Disk(join(this.directory, name), this.network !== undefined),
      build: this.#options.released === undefined ? "current" : "released",
    });
  }

  #run<T>(use: (stage: Stage) => Promise<T>): Promise<T> {
    const tiers = join(this.directory, "tiers");
    mkdirSync(tiers);
    const haSecretFile = this.secretFile("ha.secret", randomBytes(32).toString("hex"));
    const logging = (name: string) => ["env", `RMQ_LOG_DIR=${join(this.directory, "logs", name)}`];
    return Site.with({
      brokers: ["rmq", "rmq", "rmq"],
      hosts: this.network?.hosts ?? [],
      access: { credentials: ADMIN, tls: { trustCertPath: this.authorityPath } },
      nameServerProperties: { ...this.#security, namesrvAuthenticationEnabled: true },
      nameServerCommand: (
        index,
      ) => [...logging(`namesrv-${index + 1}`), ...this.commandOf(this.members[index])],
      brokerCommand: (index) => {
        const member = this.members[index];
        this.history.add({ type: "started", member: member.name, build: member.build });
        return [...logging(member.name), ...this.commandOf(member)];
      },
      brokerProperties: (index) => {
        const { disk, ports } = this.members[index];
        return {
          ...this.#security,
          ...BROKER_PROPERTIES,
          haSecretFile,
          tieredStoreUrl: tiers,
          storePathRootDir: disk.store,
          storePathCommitLog: join(disk.store, "commitlog"),
          grpcServerPort: ports.grpc,
          mqttPort: ports.mqtt,
          amqpPort: ports.amqp,
          ...this.#options.brokerProperties,
        };
      },
    }, (site) => {
      this.site = site;
      return use(this);
    });
  }
}
