// SPDX-License-Identifier: Apache-2.0
/** Answers the deployment's requests as the servers that run on the machines of a `World` would. */
import { settingsIn } from "../../../src/deploy/host_state.ts";
import { jsonSetting } from "../../../src/deploy/refusals.ts";
import type { Server } from "../../../src/deploy/servers.ts";
import { encodeReplicasInfo, type Replica } from "../../../src/protocol/bodies/replicas_info.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import type { Credentials } from "../../../src/remoting/signature.ts";
import type { Process } from "./machine.ts";
import type { World } from "./world.ts";

export interface Request {
  readonly code: number;
  readonly fields?: Record<string, string>;
  readonly body?: Uint8Array;
}

export type Answer = Partial<Request> & { readonly remark?: string };

interface ModelSet {
  readonly port: string;
  master: string | undefined;
  /** Controllers still name it while the whole set is down. */
  lastMaster?: string;
  /** The host of each broker id. */
  readonly members: Map<number, string>;
}

export const json = (value: unknown): Answer => ({ body: new TextEncoder().encode(JSON.stringify(value)) });

export class ModelServers {
  /** Passwords by user, of each set and of each `namesrv on HOST`. */
  readonly users = new Map<string, Map<string, string>>();
  /** The bundles at each name server, by the host that they are for. */
  readonly bundles = new Map<string, Map<string, string>>();
  readonly sets = new Map<string, ModelSet>();
  /** The addresses that name servers were told to forget. */
  readonly forgotten = new Set<string>();
  /** What the controllers report of the members on a host, other than the usual. */
  readonly replicaChanges = new Map<string, Partial<Replica>>();
  /** Answers that replace the usual ones, by `ADDRESS CODE`. */
  readonly #overrides = new Map<string, Answer>();
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  override(address: string, code: number, answer: { fields?: Record<string, string>; body?: unknown }): void {
    this.#overrides.set(`${address} ${code}`, { fields: answer.fields, body: json(answer.body ?? {}).body });
  }

  onStart({ kind, name, host, set }: Server, { configuration }: Process): void {
    if (kind === "etcd" || kind === "mirror") return;
    const keeper = set ? name : `namesrv on ${host}`;
    const users = this.users.get(keeper) ?? new Map<string, string>();
    this.users.set(keeper, users);
    const admin = jsonSetting(configuration, "initAuthenticationUser")!;
    const inner = jsonSetting(configuration, "innerClientAuthenticationCredentials")!;
    if (!users.has(admin.username)) users.set(admin.username, admin.password);
    users.set(inner.accessKey, inner.secretKey);
    if (set === undefined) return void this.bundles.set(host, this.bundles.get(host) ?? new Map());
    if (!this.sets.has(name)) this.sets.set(name, { port: `${set.port}`, master: host, members: new Map() });
    const { members } = this.sets.get(name)!;
    if (![...members.values()].includes(host)) members.set(Math.max(0, ...members.keys()) + 1, host);
  }

  /** If the master is down, a member in sync takes over. */
  masterOf(name: string): string | undefined {
    const set = this.sets.get(name);
    if (set === undefined) return undefined;
    const living = this.#living(name);
    const fixed = living.find((host) => this.#settings(host, name).get("brokerId") === "0");
    if (living.some((host) => this.#settings(host, name).has("brokerId"))) return fixed;
    if (!living.includes(set.master!)) {
      set.master = living.find((host) => this.replicaChanges.get(host)?.inSync !== false);
    }
    set.lastMaster = set.master ?? set.lastMaster;
    return set.master;
  }

  /** Undefined if nothing listens there. */
  answer(address: string, request: Request, signer: Credentials | undefined): Answer | undefined {
    const [host, port] = address.split(":");
    const { isUp, running } = this.#world.machine(host);
    const name = [...running.keys()].find((name) =>
      ["listenPort", "controllerListenPort"].some((key) => this.#settings(host, name).get(key) === port)
    );
    if (!isUp || name === undefined) return undefined;
    const users = this.users.get(name === "namesrv" ? `namesrv on ${host}` : name)!;
    if (signer === undefined || users.get(signer.accessKey) !== signer.secretKey) {
      return { code: ResponseCode.NO_PERMISSION, remark: `${signer?.accessKey} has another password` };
    }
    return this.#overrides.get(`${address} ${request.code}`) ?? userAnswer(users, request) ??
      (name === "namesrv"
        ? this.#nameServerAnswer(address, host, request)
        : this.#brokerAnswer(name, request)) ??
      { code: ResponseCode.REQUEST_CODE_NOT_SUPPORTED, remark: "the model lacks this request" };
  }

  #nameServerAnswer(address: string, host: string, { code, fields = {}, body }: Request): Answer | undefined {
    const bundles = this.bundles.get(host)!;
    switch (code) {
      case RequestCode.GET_BROKER_CLUSTER_INFO:
        return json(this.#clusterInfo(address));
      case RequestCode.FORGET_BROKER:
        this.forgotten.add(fields.brokerAddr);
        return {};
      case RequestCode.GET_KVLIST_BY_NAMESPACE:
        return json({ table: Object.fromEntries(bundles) });
      case RequestCode.GET_KV_CONFIG:
        return bundles.has(fields.key)
          ? { fields: { value: bundles.get(fields.key)! } }
          : { code: ResponseCode.QUERY_NOT_FOUND };
      case RequestCode.PUT_KV_CONFIG:
        bundles.set(fields.key, fields.value);
        return {};
      case RequestCode.DELETE_KV_CONFIG:
        bundles.delete(fields.key);
        return {};
      case RequestCode.CONTROLLER_GET_METADATA_INFO:
        return { fields: { isLeader: "true", controllerLeaderAddress: address } };
      case RequestCode.CONTROLLER_GET_SYNC_STATE_DATA: {
        const names: string[] = JSON.parse(new TextDecoder().decode(body));
        const known = names.filter((name) => this.sets.has(name));
        return { body: encodeReplicasInfo(new Map(known.map((name) => [name, this.#replicasOf(name)]))) };
      }
      case RequestCode.CONTROLLER_ELECT_MASTER: {
        const set = this.sets.get(fields.brokerName)!;
        set.master = set.members.get(Number(fields.brokerId));
        if (fields.unclean === "true") this.replicaChanges.clear();
        this.#world.note(
          `${set.master}: elect ${fields.brokerName}${fields.unclean === "true" ? ", unclean" : ""}`,
        );
        return { ...json({ syncStateSet: [], syncStateSetEpoch: 1 }), fields: { masterEpoch: "1" } };
      }
      case RequestCode.CLEAN_BROKER_DATA: {
        if (fields.isCleanLivingBroker === "true") return { code: ResponseCode.SYSTEM_ERROR };
        const { members } = this.sets.get(fields.brokerName)!;
        for (const id of fields.brokerControllerIdsToClean.split(";")) members.delete(Number(id));
        return {};
      }
    }
    return undefined;
  }

  #brokerAnswer(name: string, { code }: Request): Answer | undefined {
    if (code === RequestCode.GET_BROKER_RUNTIME_INFO) return json({ table: { rmqVersion: "0.3.0" } });
    if (code === RequestCode.GET_BROKER_EPOCH_CACHE) return json({});
    if (code !== RequestCode.GET_BROKER_HA_STATUS) return undefined;
    return json({
      master: true,
      haConnectionInfo: this.#living(name).slice(1).map(() => ({ inSync: true })),
    });
  }

  /** A broker registers only with the name servers that it has started with. */
  #clusterInfo(nameServer: string) {
    const table = [...this.sets].map(([brokerName, { port }]) => {
      const hosts = this.#living(brokerName)
        .filter((host) =>
          this.#settings(host, brokerName).get("namesrvAddr")!.split(";").includes(nameServer)
        );
      const master = this.masterOf(brokerName);
      const brokerAddrs = Object.fromEntries(
        hosts.map((host, at) => [host === master ? 0 : at + 1, `${host}:${port}`]),
      );
      return [brokerName, { cluster: "prod", brokerName, brokerAddrs }];
    });
    const brokerAddrTable = Object.fromEntries(table);
    return { brokerAddrTable, clusterAddrTable: { prod: Object.keys(brokerAddrTable) }, brokers: [] };
  }

  #replicasOf(name: string) {
    const { port, members } = this.sets.get(name)!;
    const [living, master] = [this.#living(name), this.masterOf(name)];
    const replicas = [...members].map(([brokerId, host]): Replica => {
      const isLatest = ![...members].some(([id, other]) => other === host && id > brokerId);
      const alive = living.includes(host) && isLatest;
      return {
        brokerId,
        brokerAddress: `${host}:${port}`,
        alive,
        inSync: alive,
        ...this.replicaChanges.get(host),
      };
    });
    const known = living.length === 0 ? this.sets.get(name)!.lastMaster : master;
    const masterBrokerId = replicas.findLast(({ brokerAddress }) => brokerAddress === `${known}:${port}`)
      ?.brokerId;
    return { masterBrokerId, masterEpoch: 1, syncStateSetEpoch: 1, replicas };
  }

  #living(name: string): string[] {
    return [...new Set(this.sets.get(name)!.members.values())].filter((host) => {
      const { isUp, running } = this.#world.machine(host);
      return isUp && running.has(name);
    });
  }

  #settings(host: string, name: string): Map<string, string> {
    const process = this.#world.machine(host).running.get(name)!;
    if (!parsed.has(process)) parsed.set(process, settingsIn(process.configuration));
    return parsed.get(process)!;
  }
}

const parsed = new WeakMap<Process, Map<string, string>>();

export function userAnswer(
  users: Map<string, string>,
  { code, fields = {}, body }: Request,
): Answer | undefined {
  const infoOf = (username: string) => ({ username, password: users.get(username), userType: "Normal" });
  switch (code) {
    case RequestCode.AUTH_LIST_USERS:
      return json([...users.keys()].map(infoOf));
    case RequestCode.AUTH_GET_USER:
      return users.has(fields.username) ? json(infoOf(fields.username)) : {};
    case RequestCode.AUTH_GET_ACL:
      return {};
    case RequestCode.AUTH_CREATE_USER:
    case RequestCode.AUTH_UPDATE_USER:
      users.set(fields.username, JSON.parse(new TextDecoder().decode(body)).password);
      return {};
    case RequestCode.AUTH_DELETE_USER:
      users.delete(fields.username);
      return {};
  }
  return undefined;
}
