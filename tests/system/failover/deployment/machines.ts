// SPDX-License-Identifier: Apache-2.0
/**
 * Empty machines with a real systemd as their first process, and sshd. Each has a root directory, processes and
 * a control group of its own, and sees this machine's `/usr` read-only. Call it inside `Network.enter`.
 */
import { execFileSync, spawnSync } from "node:child_process";
import {
  chmodSync,
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { hostname } from "node:os";
import { dirname, join } from "node:path";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { sh } from "../../../../src/deploy/ssh.ts";
import { eventually } from "../../../harness/until.ts";
import { atExit, type Child, PATIENCE_MS } from "../../../harness/processes/child.ts";
import { type Host, spawnOn } from "../server.ts";

const SYSTEMD = "/lib/systemd/systemd";
/** A directory that all machines share, like a network file system. */
export const SHARED = "/mnt/shared";

/** A user with sudo, as Debian sets it up, and with a strict umask. */
export const OPERATOR = "operator";
const SUDOERS = `Defaults env_reset, use_pty, umask=0077, secure_path="/usr/sbin:/usr/bin"
${OPERATOR} ALL=(ALL) NOPASSWD: ALL
`;

const DIRECTORIES = "usr local/bin opt var/lib var/log var/tmp tmp run proc sys dev root srv old mnt/shared";
const COPIED = ["pam.d", "security", "alternatives", "ld.so.cache", "login.defs", "os-release"];
const SSH_OPTIONS = "KexAlgorithms curve25519-sha256\nCiphers aes128-gcm@openssh.com\n";

export class Machines {
  readonly sshConfig: string;
  /** `SHARED`, as this machine sees it. */
  readonly shared: string;
  readonly #directory: string;
  /** The control group that holds those of the machines. */
  readonly #group: string;
  readonly #running = new Map<string, Child>();
  #bootCount = 0;

  /** @param directory an empty one, which the caller deletes at its exit */
  constructor(directory: string) {
    this.#directory = directory;
    this.sshConfig = join(directory, "ssh_config");
    this.shared = join(directory, "shared");
    mkdirSync(this.shared);
    const [key, knownHosts] = [join(directory, "key"), join(directory, "known_hosts")];
    execFileSync("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", key]);
    writeFileSync(knownHosts, `* ${readFileSync(`${key}.pub`, "utf8")}`);
    writeFileSync(
      this.sshConfig,
      `${SSH_OPTIONS}User root\nIdentityFile ${key}\nUserKnownHostsFile ${knownHosts}\n`,
    );
    // `ip netns exec` has given this process a /sys and mounts of its own.
    execFileSync("mount", ["-t", "cgroup2", "none", "/sys/fs/cgroup"]);
    this.#group = `/sys/fs/cgroup/rmq-test-${process.pid}`;
    mkdirSync(this.#group);
    atExit(() => this.#removeAll());
  }

  /** Starts a machine with the disk that it had. The first time, and after `destroy`, the disk is empty. */
  async boot(host: Host): Promise<void> {
    const root = this.pathOn(host, "/");
    if (!existsSync(root)) this.#install(root);
    setLink(host, "up");
    const group = join(this.#group, String(++this.#bootCount));
    mkdirSync(group);
    const namespaces = ["--mount", "--pid", "--uts", "--ipc", "--cgroup", "--fork", "--kill-child"];
    const unshare = ["unshare", ...namespaces, "sh", "-ec", bootScript(root, this.shared)];
    const inGroup = ["sh", "-ec", sh`echo $$ >${join(group, "cgroup.procs")}; exec "$@"`, "sh"];
    const child = spawnOn({ ...host, prefix: [...inGroup, ...host.prefix] }, `machine ${host.ip}`, unshare);
    this.#running.set(host.ip, child);
    await eventually(async () => {
      if (!child.isRunning) throw new Error(`${host.ip} does not boot\n${child.tail()}`);
      await setTimeout(250);
      return this.#answers(host);
    }, PATIENCE_MS);
  }

  /** Ends all processes of the machine. As in a power cut, no connection is closed. */
  async powerOff(host: Host): Promise<void> {
    setLink(host, "down");
    await this.#running.get(host.ip)?.kill();
  }

  /** Like `powerOff`, and the disk is lost. */
  async destroy(host: Host): Promise<void> {
    await this.powerOff(host);
    execFileSync("rm", ["-rf", this.pathOn(host, "/")]);
  }

  run({ ip }: Host, command: string): string {
    return execFileSync("ssh", ["-F", this.sshConfig, ip, command], { encoding: "utf8", stdio: "pipe" });
  }

  /** Where this machine sees a file of `host`. */
  pathOn({ ip }: Host, path: string): string {
    return join(this.#directory, ip, path.replace(/^\/usr\/local\//, "/local/"));
  }

  #answers({ ip }: Host): boolean {
    return spawnSync("ssh", ["-F", this.sshConfig, "-o", "ConnectTimeout=5", ip, "true"]).status === 0;
  }

  #install(root: string): void {
    const write = (path: string, content: string) => {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), content);
    };
    for (const path of DIRECTORIES.split(" ")) mkdirSync(join(root, path), { recursive: true });
    for (const path of ["tmp", "var/tmp"]) execFileSync("chmod", ["1777", join(root, path)]);
    for (const name of ["bin", "sbin", "lib", "lib64"]) symlinkSync(`usr/${name}`, join(root, name));
    const users = Object.entries({ root: 0, sshd: 150, [OPERATOR]: 1000 });
    write("etc/passwd", users.map(([name, id]) => `${name}:x:${id}:${id}::/:/bin/sh\n`).join(""));
    write("etc/group", users.map(([name, id]) => `${name}:x:${id}:\n`).join(""));
    write("etc/shadow", users.map(([name]) => `${name}:*:19000::::::\n`).join(""));
    write("etc/sudoers", SUDOERS);
    write("etc/machine-id", `${crypto.randomUUID().replaceAll("-", "")}\n`);
    write("etc/hosts", `127.0.0.1 localhost ${hostname()}\n`);
    for (const name of COPIED.filter((one) => existsSync(`/etc/${one}`))) {
      cpSync(`/etc/${name}`, join(root, "etc", name), { recursive: true, verbatimSymlinks: true });
    }
    write("etc/ssh/sshd_config", `${SSH_OPTIONS}HostKey /etc/ssh/key\nAuthorizedKeysFile /etc/ssh/key.pub\n`);
    for (const name of ["key", "key.pub"]) {
      copyFileSync(join(this.#directory, name), join(root, "etc/ssh", name));
    }
    chmodSync(join(root, "etc/ssh/key"), 0o600);
    execFileSync("cp", [
      "-L",
      execFileSync("which", ["sshd"], { encoding: "utf8" }).trim(),
      join(root, "opt"),
    ]);

    // These targets take the place of the usual ones, whose services would set up hardware.
    const units = "etc/systemd/system";
    write(`${units}/test-ssh.service`, "[Service]\nRuntimeDirectory=sshd\nExecStart=/opt/sshd -D\n");
    write(`${units}/sysinit.target`, "[Unit]\nDefaultDependencies=no\n");
    write(`${units}/basic.target`, "[Unit]\nWants=timers.target\n");
    write(
      `${units}/multi-user.target`,
      "[Unit]\nWants=basic.target test-ssh.service systemd-journald.service\n",
    );
    for (const wants of readdirSync("/lib/systemd/system").filter((name) => name.endsWith(".target.wants"))) {
      for (const unit of readdirSync(join("/lib/systemd/system", wants))) {
        const path = join(root, units, unit);
        if (!unit.startsWith("systemd-journald") && !existsSync(path)) symlinkSync("/dev/null", path);
      }
    }
  }

  /** Runs at the exit, so it can't wait for events. */
  #removeAll(): void {
    for (const child of this.#running.values()) void child.kill();
    const remove = sh`find ${this.#group} -depth -type d -exec rmdir {} +`;
    spawnSync("sh", ["-c", `for _ in $(seq 100); do ${remove} && break; sleep 0.1; done`]);
  }
}

/** Runs as the first process of the new namespaces. The kernel's settings and clock stay out of its reach. */
function bootScript(root: string, shared: string): string {
  const devices = { null: "1 3", zero: "1 5", random: "1 8", urandom: "1 9", tty: "5 0" };
  return [
    sh`mount --bind ${root} ${root}`,
    sh`cd ${root}`,
    "mount --bind /usr usr",
    "mount -o remount,bind,ro usr",
    "mount --bind local usr/local",
    "if [ -e usr/bin/etcd ]; then mount --bind /dev/null usr/bin/etcd; fi",
    sh`mount --bind ${shared} ${`.${SHARED}`}`,
    "mount -t proc proc proc",
    "mount --bind proc/sys proc/sys",
    "mount -o remount,bind,ro proc/sys",
    "mount -t sysfs -o ro sysfs sys",
    "mount -t cgroup2 none sys/fs/cgroup",
    "mount -t tmpfs -o mode=755 none run",
    "mount -t tmpfs -o mode=755 none dev",
    "mkdir dev/pts dev/shm",
    "ln -s pts/ptmx dev/ptmx",
    ...Object.entries(devices).map(([name, numbers]) => `mknod -m 666 dev/${name} c ${numbers}`),
    "pivot_root . old",
    "umount -l /old",
    "mount --make-rshared /",
    "exec env -i container=other setpriv --bounding-set -sys_time,-sys_module,-sys_boot,-sys_rawio " +
    `${SYSTEMD} --unit=multi-user.target`,
  ].join("\n");
}

function setLink({ prefix: [program, ...args] }: Host, state: "up" | "down"): void {
  execFileSync(program, [...args, "ip", "link", "set", "eth0", state]);
}
