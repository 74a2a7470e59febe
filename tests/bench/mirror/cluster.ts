// SPDX-License-Identifier: Apache-2.0
/** One side of a mirror: a name server and a broker with default settings, each a process of the executable. */
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { Cluster } from "../../../src/admin/cluster.ts";
import { createUser, putRules } from "../../../src/admin/users.ts";
import type { SavedOptions } from "../../../src/cli/admin/contexts.ts";
import type { AdminPeer } from "../../../src/requests/ask.ts";
import type { Authority } from "../../harness/certificates.ts";
import { eventually } from "../../harness/until.ts";
import { Child } from "../../harness/processes/child.ts";
import { freeBrokerPort, freePort } from "../../harness/processes/ports.ts";

export const ADMIN = { accessKey: "admin", secretKey: "the-administrator" };
/** An ordinary user, because a super user skips the rules. */
const USER = { username: "mirror", password: "the-mirror" };
/** The broker names this address when it is far away. A proxy listens there, at the broker's port. */
const FAR_HOST = "127.0.0.2";

export class BenchCluster {
  readonly #directory: string;
  readonly #cluster: Cluster;
  #nameServer: Child | undefined;
  #broker: Child | undefined;
  #closeProxy = () => {};

  /** @param isSecure whether the mirror uses TLS and has access control */
  static async start(program: string, ca: Authority, isSecure: boolean): Promise<BenchCluster> {
    const cluster = new BenchCluster(program, ca, isSecure, await freePort(), await freeBrokerPort());
    cluster.#nameServer = cluster.#spawn("namesrv", {
      listenPort: cluster.nameServerPort,
      kvConfigPath: join(cluster.#directory, "kvConfig.json"),
    });
    await eventually(() => cluster.#cluster.asking().info().then(Boolean, () => false));
    await cluster.#startBroker("127.0.0.1");
    if (isSecure) await cluster.#addUser();
    return cluster;
  }

  private constructor(
    readonly program: string,
    readonly ca: Authority,
    readonly isSecure: boolean,
    readonly nameServerPort: number,
    readonly port: number,
  ) {
    this.#directory = mkdtempSync(join(ca.directory, "cluster-"));
    const nameServers = `127.0.0.1:${nameServerPort}`;
    this.#cluster = new Cluster({
      nameServers,
      timeoutMs: 60_000,
      credentials: isSecure ? ADMIN : undefined,
    });
  }

  get pid(): number {
    return this.#broker!.pid;
  }

  get master(): AdminPeer {
    return this.#cluster.at(`127.0.0.1:${this.port}`);
  }

  /** The mirror's context. */
  get context(): SavedOptions {
    const namesrv = `127.0.0.1:${this.nameServerPort}`;
    if (!this.isSecure) return { namesrv };
    const file = join(this.#directory, "password");
    writeFileSync(file, USER.password);
    return { namesrv, "access-key": USER.username, "secret-key-file": file, "tls-ca": this.ca.certPath };
  }

  /** Restarts the broker behind a proxy that adds this much to every round trip. */
  async moveAway(roundTripMs: number): Promise<void> {
    const proxy = createServer({ noDelay: true }, (near) => {
      const far = connect({ port: this.port, host: "127.0.0.1", noDelay: true });
      forward(near, far, roundTripMs / 2);
      forward(far, near, roundTripMs / 2);
    });
    await this.#broker!.stop();
    await once(proxy.listen(this.port, FAR_HOST), "listening");
    this.#closeProxy = () => proxy.close();
    await this.#startBroker(FAR_HOST);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#cluster.close();
    this.#closeProxy();
    await Promise.all([this.#broker?.kill(), this.#nameServer?.kill()]);
    rmSync(this.#directory, { recursive: true });
  }

  async #startBroker(brokerIP1: string): Promise<void> {
    this.#broker = this.#spawn("broker", {
      brokerName: "bench",
      brokerIP1,
      listenPort: this.port,
      namesrvAddr: `127.0.0.1:${this.nameServerPort}`,
      storePathRootDir: join(this.#directory, "store"),
      ...this.isSecure && {
        authenticationEnabled: true,
        authorizationEnabled: true,
        initAuthenticationUser: JSON.stringify({ username: ADMIN.accessKey, password: ADMIN.secretKey }),
      },
    });
    await eventually(async () => {
      if (!this.#broker!.isRunning) throw new Error(this.#broker!.tail());
      const masters = await this.#cluster.asking().masters().catch(() => []);
      return masters.some(({ address }) => address.startsWith(brokerIP1));
    });
  }

  #spawn(kind: string, keys: Record<string, string | number | boolean>): Child {
    const { certPath, keyPath } = this.isSecure ? this.ca.issue("server") : {};
    const all = {
      bindAddress: "127.0.0.1",
      ...keys,
      ...certPath &&
        { "tls.server.mode": "permissive", "tls.server.certPath": certPath, "tls.server.keyPath": keyPath },
    };
    const file = join(this.#directory, `${kind}.properties`);
    writeFileSync(file, Object.entries(all).map(([key, value]) => `${key}=${value}\n`).join(""));
    return new Child(this.program, [kind, "-c", file], { name: kind, cwd: this.#directory });
  }

  async #addUser(): Promise<void> {
    const rule = { policyType: "Custom", decision: "Allow", actions: ["All"], sourceIps: [] } as const;
    const resources = [
      "Cluster:*",
      "Group:*",
      "Topic:*",
      "Topic:SCHEDULE_TOPIC_XXXX",
      "Topic:rmq_sys_wheel_timer",
    ];
    await createUser(this.master, USER);
    await putRules(this.master, { ...USER, rules: resources.map((resource) => ({ ...rule, resource })) });
  }
}

/** Timers of the same delay fire in their order, so the bytes keep theirs. */
function forward(from: Socket, to: Socket, delayMs: number): void {
  from.on("data", (chunk) => setTimeout(() => to.write(chunk), delayMs));
  from.on("error", () => {}).on("close", () => to.destroy());
}
