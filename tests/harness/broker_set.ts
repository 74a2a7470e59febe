// SPDX-License-Identifier: Apache-2.0
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ResponseCode } from "../../src/protocol/response_code.ts";
import type { BrokerOptions, RunningBroker } from "../../src/broker/broker.ts";
import { parseOffsets } from "../../src/broker/offsets/offset_table.ts";
import { AdminApi } from "../../src/client/admin_api.ts";
import { MasterApi } from "../../src/requests/master_api.ts";
import type { NameServer } from "../../src/namesrv/name_server.ts";
import { encodeGroupConfig, groupConfig } from "../../src/protocol/bodies/subscription_group.ts";
import { RequestCode } from "../../src/protocol/request_code.ts";
import { pullRequest } from "../../src/protocol/headers/pull.ts";
import { PullSysFlag } from "../../src/protocol/message/sys_flag.ts";
import type { Command } from "../../src/remoting/command.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { RemotingIoError } from "../../src/remoting/errors.ts";
import { localBrokerPairs, startLocalBroker, startLocalNameServer } from "./local_servers.ts";
import { freeBrokerPort } from "./processes/ports.ts";
import { type Sending, sendRequest } from "./requests.ts";
import { eventually } from "./until.ts";

/** A member of a broker set: its directory and port, and its broker while running. */
export class Member {
  broker: RunningBroker | undefined;
  readonly #pairs: readonly string[];
  readonly #client: RemotingClient;

  constructor(
    readonly name: string,
    readonly port: number,
    readonly store: string,
    pairs: readonly string[],
    client: RemotingClient,
  ) {
    this.#pairs = pairs;
    this.#client = client;
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** @param more extra configuration for this start only */
  async start(options: Partial<BrokerOptions> = {}, ...more: string[]): Promise<void> {
    this.broker = await startLocalBroker([...this.#pairs, ...more], options);
  }

  async stop(): Promise<void> {
    const broker = this.broker;
    this.broker = undefined;
    await broker?.stop();
  }

  /** Deletes the store, as if the disk had been replaced. */
  loseStore(): void {
    rmSync(this.store, { recursive: true, force: true });
  }

  get api(): MasterApi {
    return MasterApi.at(this.#client, this.address);
  }

  get admin(): AdminApi {
    return new AdminApi(this.address, this.#client);
  }

  async makeGroup(group: string): Promise<void> {
    const body = encodeGroupConfig(groupConfig(group));
    const request = { code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, body };
    const { code, remark } = await this.#client.request(this.address, request, 3000);
    if (code !== ResponseCode.SUCCESS) throw new Error(remark ?? `code ${code}`);
  }

  /** End offset of the commit log. */
  async logEnd(): Promise<number> {
    return (await this.api.log()).maxOffset;
  }
}

/** A name server, a master and a slave in one process, on real sockets. Only the name server is started. */
export interface BrokerSet {
  readonly nameServer: NameServer;
  readonly master: Member;
  readonly slave: Member;
  readonly directory: string;
  /** Adds a member without starting it. @param pairs overrides of the shared configuration */
  member(name: string, ...pairs: string[]): Promise<Member>;
  /** Resolves when the slave has all of the master's log. */
  caughtUp(): Promise<void>;
  /** Pulls without long polling, subscribed to all tags. */
  pull(member: Member, group: string, topic: string, queueOffset: number, queueId?: number): Promise<Command>;
  /** Sends a message directly to queue 0 of this broker. */
  send(member: Member, topic: string, sending?: Partial<Sending>): Promise<Command>;
  /** The HA status that a member reports. */
  haStatus(member: Member): Promise<Record<string, unknown>>;
  stop(): Promise<void>;
}

/** @param pairs the configuration of both brokers, `key=value` in Apache's names; `tls.*` applies to all */
export async function newBrokerSet(...pairs: string[]): Promise<BrokerSet> {
  const directory = mkdtempSync(join(tmpdir(), "rmq-set-"));
  const nameServer = await startLocalNameServer(
    directory,
    "supportActingMaster=true",
    "notifyMinBrokerIdChanged=true",
    ...pairs.filter((pair) => pair.startsWith("tls.")),
  );
  const client = new RemotingClient();
  const members: Member[] = [];
  const member = async (name: string, ...own: string[]) => {
    const port = await freeBrokerPort();
    const store = join(directory, name);
    const made = new Member(name, port, store, [
      ...localBrokerPairs("broker-a", port, store, nameServer.address),
      "mappedFileSizeConsumeQueue=20000",
      "diskSpaceWarningLevelRatio=99",
      ...pairs,
      ...own,
    ], client);
    members.push(made);
    return made;
  };
  const master = await member("master");
  const slave = await member("slave", "brokerRole=SLAVE", "brokerId=1");
  return {
    nameServer,
    master,
    slave,
    directory,
    member,
    async caughtUp() {
      await eventually(async () => {
        try {
          const end = await master.logEnd();
          return end > 0 && end === await slave.logEnd();
        } catch (error) {
          if (error instanceof RemotingIoError) return false;
          throw error;
        }
      });
    },
    pull(member, consumerGroup, topic, queueOffset, queueId = 0) {
      const fields = pullRequest.encode({
        consumerGroup,
        topic,
        queueId,
        queueOffset,
        maxMsgNums: 32,
        sysFlag: PullSysFlag.SUBSCRIPTION,
        commitOffset: 0,
        suspendTimeoutMillis: 0,
        subscription: "*",
        subVersion: 0,
        expressionType: "TAG",
      });
      return client.request(member.address, { code: RequestCode.PULL_MESSAGE, fields }, 3000);
    },
    send(member, topic, sending = {}) {
      const { code, fields, body } = sendRequest({ topic, ...sending });
      return client.request(member.address, { code, fields, body: body ?? undefined }, 3000);
    },
    async haStatus({ address }) {
      const answer = await client.request(address, { code: RequestCode.GET_BROKER_HA_STATUS }, 3000);
      return JSON.parse(new TextDecoder().decode(answer.body!));
    },
    async stop() {
      for (const member of members.reverse()) await member.stop();
      client.close();
      await nameServer.stop();
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

/** A group's consumer offset in the first queue of a topic, or -1 if it has none. */
export async function positionAt(member: Member, topic: string, group: string): Promise<number> {
  const positions = parseOffsets(await member.api.consumerOffsets());
  return positions.find((one) => one.group === group && one.topic === topic && one.queueId === 0)?.offset ??
    -1;
}
