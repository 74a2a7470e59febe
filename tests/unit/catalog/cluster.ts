// SPDX-License-Identifier: Apache-2.0
/** Classic masters and a name server with a catalog and access control, on real sockets. broker-a is the home. */
import assert from "node:assert/strict";
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { PasswordCipher } from "../../../src/access/users/password_cipher.ts";
import type { BrokerOptions } from "../../../src/broker/broker.ts";
import { isSameStamp } from "../../../src/catalog/history.ts";
import type { ChangeAnswer, HandOver, SetRemoval } from "../../../src/catalog/questions.ts";
import { sealedAsk, type Transport } from "../../../src/catalog/sealed.ts";
import type { NameServer } from "../../../src/namesrv/name_server.ts";
import type { CatalogStatus } from "../../../src/protocol/bodies/catalog.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import type { Command, OutgoingRequest } from "../../../src/remoting/command.ts";
import { LATER } from "../../../src/remoting/request.ts";
import { RemotingServer } from "../../../src/remoting/server.ts";
import { adminPeer, ask } from "../../../src/requests/ask.ts";
import { catalogStatus } from "../../../src/requests/catalog.ts";
import { finishRestore } from "../../../src/store/backup/restore.ts";
import { localBrokerPairs, startLocalNameServer } from "../../harness/local_servers.ts";
import { CLOSED, passwordOf, pull, ROOT_USER, send, signed } from "../access/closed_broker.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { Member } from "../../harness/broker_set.ts";
import { bodyOf, recordsIn } from "../../harness/requests.ts";
import { eventually } from "../../harness/until.ts";
import { freeBrokerPort, freePort } from "../../harness/processes/ports.ts";

export const TIMEOUT_MS = 120_000;
export const CATALOG = "catalogSet=broker-a";
export const credentialsOf = (user: string) => ({ accessKey: user, secretKey: passwordOf(user) });
export const signingAs = (user: string) =>
  `innerClientAuthenticationCredentials=${JSON.stringify(credentialsOf(user))}`;

function questionIn(sealed: Uint8Array | null): { kind: string; follower?: string; set?: string } {
  const text = new PasswordCipher([passwordOf("inner")]).decrypt(new TextDecoder().decode(sealed!));
  return text === undefined ? { kind: "of an administrator" } : JSON.parse(text).question;
}

export class CatalogCluster {
  readonly directory = mkdtempSync(join(tmpdir(), "rmq-catalog-"));
  /** Signs as the servers' own user. */
  readonly client = new RemotingClient({ credentials: credentialsOf("inner") });
  /** Which of broker-b's questions to the home are lost, with their connection. They are counted from 1. */
  losesQuestion: (count: number, kind: string) => boolean = () => false;
  questionCount = 0;
  nameServer: NameServer | undefined;
  a!: Member;
  b!: Member;
  c!: Member;
  readonly #slaves: Member[] = [];
  #nameServerPort = 0;
  readonly #unsigned = new RemotingClient();

  /** @param pairs for all servers, as far as they are of access control */
  constructor(public pairs: readonly string[]) {}

  async open(): Promise<void> {
    this.#nameServerPort = await freePort([0]);
    this.a = await this.#member("broker-a");
    this.b = await this.#member("broker-b");
    this.c = await this.#member("broker-c");
    await this.startNameServer();
    await this.start(this.a);
    await this.start(this.b);
  }

  get nameServerAddress(): string {
    return `127.0.0.1:${this.#nameServerPort}`;
  }

  /** The commands of an administrator. */
  get rmq(): Rmq {
    return this.as("root");
  }

  as(user: string): Rmq {
    const signing = ["--access-key", user, "--secret-key-file", this.passwordFile(user)];
    return new Rmq(this.nameServerAddress, [...signing, "--timeout", `${TIMEOUT_MS}ms`]);
  }

  passwordFile(user: string): string {
    const file = join(this.directory, `${user}.secret`);
    writeFileSync(file, passwordOf(user));
    return file;
  }

  /** A user who may send everything. */
  async createUser(user: string, ...options: string[]): Promise<void> {
    await this.rmq.ok("user", "create", user, "--password-file", this.passwordFile(user), ...options);
    await this.rmq.ok("acl", "allow", user, "--send", "*");
  }

  async startNameServer(): Promise<void> {
    const pairs = ["namesrvAuthenticationEnabled=true", ROOT_USER, signingAs("inner"), ...this.pairs];
    const directory = join(this.directory, "namesrv");
    this.nameServer = await startLocalNameServer(directory, `listenPort=${this.#nameServerPort}`, ...pairs);
  }

  async stopNameServer(): Promise<void> {
    await this.nameServer?.stop();
    this.nameServer = undefined;
  }

  start(member: Member, ...pairs: string[]): Promise<void> {
    const connectionsOfB = new WeakSet<object>();
    const listen: BrokerOptions["listen"] = (options) => {
      options.dispatch.wrap([RequestCode.ASK_CATALOG], (handler) => (request) => {
        const { kind, follower, set } = questionIn(request.body);
        if ((follower ?? set) === "broker-b") connectionsOfB.add(request.connection);
        const isLost = connectionsOfB.has(request.connection) &&
          this.losesQuestion(++this.questionCount, kind);
        if (!isLost) return handler(request);
        request.connection.close();
        return LATER;
      });
      return RemotingServer.listen(options);
    };
    return member.start({ listen }, ...this.pairs, ...pairs);
  }

  /** Adds a slave with a fixed role, without starting it. */
  async slaveOf({ name }: Member): Promise<Member> {
    const slave = await this.#member(
      name,
      `${name}-s`,
      "brokerId=1",
      "brokerRole=SLAVE",
      "slaveReadEnable=true",
    );
    this.#slaves.push(slave);
    return slave;
  }

  /** Asks the home as a deployment does. */
  askHome(question: HandOver | SetRemoval, home = this.a): Promise<ChangeAnswer> {
    const transport: Transport = async (...request) => (await ask(this.peer(home), ...request)).body;
    return sealedAsk(transport, passwordOf("inner"))(question);
  }

  /** Cuts broker-b off from the home. Clients and name servers still reach both. */
  partition(): void {
    this.losesQuestion = () => true;
  }

  heal(): void {
    this.losesQuestion = () => false;
  }

  /** Stops a broker, and keeps a copy of its disk. @returns what puts the copy back, once the broker is stopped again */
  async snapshot(member: Member): Promise<() => void> {
    await member.stop();
    cpSync(member.store, `${member.store}.saved`, { recursive: true });
    await this.start(member);
    return () => {
      member.loseStore();
      cpSync(`${member.store}.saved`, member.store, { recursive: true });
    };
  }

  /** Ends a restore of a stopped broker's store, as `rmq store restore` does. */
  markRestored({ store }: Member): Promise<void> {
    return finishRestore({ directory: store }, { idleQueues: [], timeMs: 0 }, { logEnd: 0, lastMs: 0 });
  }

  /** Restarts the name server, broker-a and broker-b with `CATALOG`. */
  async restartWithCatalog(): Promise<void> {
    await Promise.all([this.a.stop(), this.b.stop(), this.stopNameServer()]);
    this.pairs = [CATALOG];
    await this.startNameServer();
    await Promise.all([this.start(this.a), this.start(this.b)]);
    await this.registered();
  }

  peer({ address }: { address: string }) {
    return adminPeer(this.client, address, TIMEOUT_MS);
  }

  async status({ address }: { address: string }): Promise<CatalogStatus> {
    const peer = { request: (request: OutgoingRequest) => this.ask("root", { address }, request) };
    return (await catalogStatus({ address, timeoutMs: TIMEOUT_MS, peer }, true))!;
  }

  /** Waits until every running server is registered and has the home's stamp. */
  async settled(): Promise<void> {
    const brokers = this.#running;
    await eventually(async () => {
      const all = await Promise.all([...brokers, this.nameServer!].map((one) => this.status(one)));
      // A server that is joining serves clients by its own tables, and has no stamp yet.
      return all.every(({ state, stamp }) =>
        state === "current" && stamp && isSameStamp(stamp, all[0].stamp)
      );
    });
    await this.registered();
  }

  registered(): Promise<void> {
    const brokers = this.#running;
    return eventually(async () => {
      const { body } = await this.ask("root", this.nameServer!, {
        code: RequestCode.GET_BROKER_CLUSTER_INFO,
      });
      return brokers.every(({ address }) => new TextDecoder().decode(body!).includes(address));
    });
  }

  /** Uses a connection of its own, because a server closes those of deleted users. */
  async ask(user: string, { address }: { address: string }, request: OutgoingRequest): Promise<Command> {
    const client = new RemotingClient();
    try {
      return await client.request(address, signed(user, request), TIMEOUT_MS);
    } finally {
      client.close();
    }
  }

  /** The response code for a request that every known user may make. */
  async codeFor(user: string, server: { address: string }): Promise<number> {
    return (await this.ask(user, server, { code: RequestCode.AUTH_GET_USER, fields: { username: user } }))
      .code;
  }

  /** Sends over one connection, so that the order of the calls is kept. */
  send(member: Member, topic: string, body: string, queueId = 0): Promise<Command> {
    const request = signed("root", send(topic, { e: String(queueId) }, new TextEncoder().encode(body)));
    return this.#unsigned.request(member.address, request, TIMEOUT_MS);
  }

  async bodiesAt(member: Member, topic: string, queueId = 0): Promise<string[]> {
    const answer = await this.ask(
      "root",
      member,
      pull("TOOLS_CONSUMER", topic, { queueId: String(queueId) }),
    );
    assert.ok([0, 19].includes(answer.code), answer.remark ?? "");
    return answer.body === null ? [] : recordsIn({ code: 0, body: answer.body }).map(bodyOf);
  }

  savedRowsOf({ store }: Member): string {
    return readdirSync(store, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile() && /^catalog\./.test(entry.name) && !entry.name.endsWith(".tmp"))
      .map(({ parentPath, name }) => readFileSync(join(parentPath, name), "utf8")).join();
  }

  async close(): Promise<void> {
    this.client.close();
    this.#unsigned.close();
    for (const member of [...this.#slaves, this.c, this.b, this.a]) await member?.stop();
    await this.stopNameServer();
    rmSync(this.directory, { recursive: true, force: true });
  }

  get #running(): Member[] {
    return [this.a, this.b, this.c, ...this.#slaves].filter(({ broker }) => broker !== undefined);
  }

  async #member(name: string, folder = name, ...pairs: string[]): Promise<Member> {
    const port = await freeBrokerPort();
    const store = join(this.directory, folder);
    return new Member(name, port, store, [
      ...localBrokerPairs(name, port, store, this.nameServerAddress),
      "mappedFileSizeConsumeQueue=20000",
      "diskSpaceWarningLevelRatio=99",
      // No wait for a follower ends because the machine is busy.
      "slaveTimeout=60000",
      ...CLOSED,
      signingAs("inner"),
      ...pairs,
    ], this.client);
  }
}

/** @param pairs without `CATALOG`, the cluster starts as a released one does */
export function catalogTest(
  name: string,
  run: (cluster: CatalogCluster) => Promise<void>,
  pairs = [CATALOG],
) {
  test(name, { timeout: TIMEOUT_MS }, async () => {
    const cluster = new CatalogCluster(pairs);
    try {
      await cluster.open();
      await (pairs.includes(CATALOG) ? cluster.settled() : cluster.registered());
      await run(cluster);
    } finally {
      await cluster.close();
    }
  });
}
