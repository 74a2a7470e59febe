// SPDX-License-Identifier: Apache-2.0
/**
 * Changes one host. A server whose files or program are about to change first gets a mark there, which only its
 * restart removes. So an interrupted command leaves nothing that a later one misses.
 */
import { posix } from "node:path";
import type { HostFile } from "./generate.ts";
import { LAST_MASTER_MARK, markOf, type Need, UNITS } from "./host_state.ts";
import type { Program } from "./programs.ts";
import { configFileOf, type Server } from "./servers.ts";
import { type Site, storeOf } from "./site.ts";
import { sh, type Ssh } from "./ssh.ts";
import {
  ACCOUNT,
  backupAccessOf,
  backupUnitNameOf,
  catchUpUnitNameOf,
  ETCD_JOINED,
  EXECUTABLE,
  unitNameOf,
} from "./units.ts";

export const FORMER_EXECUTABLE = `${EXECUTABLE}.former`;
/** Exists until the host's servers have served with its new executable. */
const UNPROVEN = `${EXECUTABLE}.unproven`;
const OWNER = ["-o", ACCOUNT, "-g", ACCOUNT];

export class Host {
  constructor(readonly site: Site, readonly name: string, readonly ssh: Ssh) {}

  /** Copies a program beside its place, and checks that it runs there. @returns the first line of `--version` */
  async stage(program: Program): Promise<string> {
    const staged = `${program.path}.new`;
    // A hard link to a running executable can't be overwritten.
    await this.#run([sh`rm -f ${staged}`]);
    await this.ssh.upload(this.name, program, staged);
    const refusal = `${program.file} does not run here. Is it built for this processor and C library?`;
    const output = await this.#run([
      sh`fail() { rm -f ${staged}; echo "$1" >&2; exit 1; }`,
      sh`[ "$(sha256sum <${staged} | cut -c1-64)" = ${program.digest} ] || fail 'the copy is damaged'`,
      sh`chmod 755 ${staged}`,
      sh`${staged} --version || fail ${refusal}`,
    ]);
    if (output.startsWith(`${program.name} `)) return output.split("\n")[0];
    await this.unstage(program);
    throw new Error(`${program.file} is not ${program.name}: it prints another --version.`);
  }

  async unstage({ path }: Program): Promise<void> {
    await this.#run([sh`rm -f ${`${path}.new`}`]);
  }

  /** Puts a staged program into place. */
  async adopt({ path }: Program): Promise<void> {
    await this.#run(putInPlace(path));
  }

  /** Puts the staged executable into place, and keeps the last one that has served. @param users must then restart */
  async switchExecutable(users: readonly Server[]): Promise<void> {
    await this.#run([
      ...this.#mark(users, "restart"),
      sh`[ -e ${UNPROVEN} ] || ln -f ${EXECUTABLE} ${FORMER_EXECUTABLE}`,
      sh`: >${UNPROVEN}`,
      ...putInPlace(EXECUTABLE),
    ]);
  }

  async confirmExecutable(): Promise<void> {
    await this.#run([sh`rm -f ${UNPROVEN}`]);
  }

  /**
   * Goes back to the former executable.
   * @param users the servers that have run the new one @param untouched those that need no restart after all
   */
  async revertExecutable(users: readonly Server[], untouched: readonly Server[]): Promise<void> {
    await this.#run([
      // An executable that has served is not the cause.
      sh`[ -e ${UNPROVEN} ] || exit 0`,
      ...this.#mark(users, "restart"),
      sh`ln -f ${FORMER_EXECUTABLE} ${`${EXECUTABLE}.new`}`,
      ...putInPlace(EXECUTABLE),
      sh`rm -f ${UNPROVEN}`,
      ...this.#unmark(untouched, "restart"),
    ]);
  }

  /** Creates the account and the directories if they are missing. @param brokers those whose backups need a folder */
  async prepare(brokers: readonly Server[]): Promise<void> {
    const account = [
      "--system",
      "--user-group",
      "--home-dir",
      "/var/lib/rmq",
      "--shell",
      "/usr/sbin/nologin",
    ];
    const backups = brokers.flatMap((broker) => backupAccessOf(this.site, broker) ?? []);
    await this.#run([
      sh`id ${ACCOUNT} >/dev/null 2>&1 || useradd ${account} ${ACCOUNT}`,
      // Also those that exist: a mounted disk or an import leaves them to root.
      sh`install -d ${OWNER} -m 750 ${Object.values(this.site.directories(this.name))}`,
      ...backups.filter(({ isDirectory }) => isDirectory).map(({ location }) =>
        sh`[ -d ${location} ] || install -d ${OWNER} -m 750 ${location}`
      ),
    ]);
  }

  async mark(need: Need, servers: readonly Server[]): Promise<void> {
    if (servers.length > 0) await this.#run(this.#mark(servers, need));
  }

  async unmark(need: Need, servers: readonly Server[]): Promise<void> {
    if (servers.length > 0) await this.#run(this.#unmark(servers, need));
  }

  /** Replaces files. All are written before the first is renamed, so that a key and its certificate change together. */
  async install(files: readonly HostFile[]): Promise<void> {
    if (files.length === 0) return;
    const paths = files.map((file) => this.#pathOf(file));
    await this.#run([
      ...this.#mark(files.flatMap(({ readers }) => readers), "restart"),
      "draft=$(mktemp)",
      `trap 'rm -f "$draft"' EXIT`,
      ...files.flatMap(({ place, content }, index) => [
        sh`printf %s ${content} >"$draft"`,
        sh`install -T ${place === "config" ? [...OWNER, "-m", "600"] : ["-m", "644"]} "$draft" ${`${
          paths[index]
        }.new`}`,
      ]),
      sh`sync ${paths.map((path) => `${path}.new`)}`,
      ...paths.map((path) => sh`mv -fT ${`${path}.new`} ${path}`),
    ]);
  }

  /** Gives a store to the account. */
  async takeOverStore(server: Server): Promise<void> {
    const store = storeOf(this.site, this.name, server);
    await this.#run([sh`chown -R ${`${ACCOUNT}:${ACCOUNT}`} ${`${store}/.`}`]);
  }

  /** Does not wait, because etcd and brokers need their peers on other hosts. */
  async start(servers: readonly Server[]): Promise<void> {
    const units = this.#unitsOf(servers);
    await this.#run([
      // Also tells systemd of changed units.
      sh`systemctl enable --quiet ${units}`,
      // Without this wait, a server that is still stopping would pass for the new one.
      sh`systemctl stop ${units}`,
      sh`systemctl start --no-block ${units}`,
      ...this.#unmark(servers, "restart"),
    ]);
  }

  /** Waits until the server reports to systemd that it is ready. */
  async restart(server: Server): Promise<void> {
    const unit = unitNameOf(this.site, server);
    await this.#run([
      sh`systemctl enable --quiet ${unit}`,
      sh`systemctl restart ${unit} || { journalctl --no-pager -o cat -n 10 -u ${unit} >&2; exit 1; }`,
      ...this.#unmark([server], "restart"),
    ]);
  }

  async stop(servers: readonly Server[]): Promise<void> {
    if (servers.length > 0) await this.#run(this.#unitsOf(servers).map((unit) => ifInstalled(unit, "stop")));
  }

  async isRunning(server: Server): Promise<boolean> {
    return await this.#run([sh`systemctl is-active ${unitNameOf(this.site, server)} || true`]) === "active\n";
  }

  /** Stops etcd, and lets it start empty. Its last data is kept beside its directory. */
  async resetEtcd(etcd: Server): Promise<void> {
    const data = storeOf(this.site, this.name, etcd);
    await this.#run([
      ifInstalled(unitNameOf(this.site, etcd), "stop"),
      sh`rm -f ${this.configPath(ETCD_JOINED)}`,
      // The directory itself may be a mounted disk.
      sh`if [ -d ${`${data}/member`} ]; then rm -rf ${`${data}.former`}; mv ${`${data}/member`} ${`${data}.former`}; fi`,
    ]);
  }

  /** Runs the executable as the account, with access to a broker's backups, for as long as it takes. */
  runWithBackups(broker: Server, args: readonly string[]): Promise<string> {
    const { environment } = backupAccessOf(this.site, broker)!;
    const asAccount = ["setpriv", "--reuid", ACCOUNT, "--regid", ACCOUNT, "--init-groups"];
    const command = [...asAccount, "env", ...environment, EXECUTABLE, ...args];
    return this.ssh.run(this.name, ["cd /", "umask 027", sh`${command}`], Infinity);
  }

  async hasFailedBackup(broker: Server): Promise<boolean> {
    const unit = backupUnitNameOf(this.site, broker, "service");
    return await this.#run([sh`systemctl is-failed ${unit} || true`]) === "failed\n";
  }

  /** @param changed timers that must read their units again */
  async startTimers(timers: readonly string[], changed: readonly string[]): Promise<void> {
    if (timers.length === 0) return;
    const restart = changed.map((timer) => sh`systemctl restart ${timer}`);
    await this.#run([sh`systemctl enable --quiet --now ${timers}`, ...restart]);
  }

  /** Lets the host ask for missed changes at each boot. */
  async enableCatchUp(): Promise<void> {
    await this.#run([sh`systemctl enable --quiet ${catchUpUnitNameOf(this.site)}`]);
  }

  /** Stops and deletes units, in this order. */
  async removeUnits(units: readonly string[]): Promise<void> {
    if (units.length === 0) return;
    await this.#run([
      ...units.flatMap((
        unit,
      ) => [ifInstalled(unit, "disable --quiet --now"), sh`rm -f ${`${UNITS}/${unit}`}`]),
      "systemctl daemon-reload",
      sh`systemctl reset-failed ${units} 2>/dev/null || true`,
    ]);
  }

  /** Removes a broker with its configuration and its backup schedule. Its store stays. */
  async removeBroker(broker: Server): Promise<void> {
    const backups = (["timer", "service"] as const).map((type) => backupUnitNameOf(this.site, broker, type));
    await this.removeUnits([...backups, unitNameOf(this.site, broker)]);
    const file = this.configPath(configFileOf(broker));
    await this.#run([sh`rm -f ${file} ${`${file}.bak`} ${this.configPath(`${broker.name}.needs-`)}*`]);
  }

  /**
   * Lets a removed member's store join again, since controllers never accept a forgotten id.
   * @param isLastMaster its whole set is removed, and it must start first if the set returns
   */
  async deleteIdentity(broker: Server, isLastMaster = false): Promise<void> {
    const store = storeOf(this.site, this.name, broker);
    const mark = `${store}/${LAST_MASTER_MARK}`;
    await this.#run([
      isLastMaster ? sh`if [ -d ${store} ]; then touch ${mark}; fi` : sh`rm -f ${mark}`,
      sh`rm -f ${`${store}/brokerIdentity`}`,
    ]);
  }

  /** @param names of files in the configuration directory */
  async deleteFiles(names: readonly string[]): Promise<void> {
    if (names.length > 0) await this.#run([sh`rm -f ${names.map((name) => this.configPath(name))}`]);
  }

  /** Deletes only files, because the data may be in the same directory. */
  async deleteConfiguration(): Promise<void> {
    const { config } = this.site.directories(this.name);
    await this.#run([
      sh`[ ! -d ${config} ] || find ${`${config}/`} -maxdepth 1 -type f -delete`,
      sh`rmdir ${config} 2>/dev/null || true`,
    ]);
  }

  /** A directory that is a mounted disk stays, empty. */
  async deleteData(): Promise<void> {
    const { data, logs } = this.site.directories(this.name);
    const lines = [data, logs].flatMap((path) => [
      sh`[ ! -d ${path} ] || find ${`${path}/`} -mindepth 1 ! -type d -delete`,
      sh`find ${`${path}/`} -depth -type d -delete 2>/dev/null || true`,
    ]);
    await this.ssh.run(this.name, lines, Infinity);
  }

  configPath(name: string): string {
    return posix.join(this.site.directories(this.name).config, name);
  }

  #run(lines: readonly string[]): Promise<string> {
    return this.ssh.run(this.name, lines);
  }

  #mark(servers: readonly Server[], need: Need): string[] {
    const marks = new Set(servers.map((server) => this.configPath(markOf(server, need))));
    return [...marks].map((mark) => sh`install -T -m 644 /dev/null ${mark}`);
  }

  #unmark(servers: readonly Server[], need: Need): string[] {
    return servers.map((server) => sh`rm -f ${this.configPath(markOf(server, need))}`);
  }

  #unitsOf(servers: readonly Server[]): string[] {
    return servers.map((server) => unitNameOf(this.site, server));
  }

  #pathOf({ place, name }: HostFile): string {
    return place === "config" ? this.configPath(name) : posix.join(UNITS, name);
  }
}

function putInPlace(path: string): string[] {
  return [sh`sync ${`${path}.new`}`, sh`mv -fT ${`${path}.new`} ${path}`];
}

function ifInstalled(unit: string, verb: string): string {
  return sh`[ ! -e ${`${UNITS}/${unit}`} ] || systemctl ${verb.split(" ")} ${unit}`;
}
