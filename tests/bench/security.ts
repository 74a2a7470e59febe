// SPDX-License-Identifier: Apache-2.0
/** What TLS and access control cost a broker: per message, and when 1,000 clients reconnect at once. */
import { mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { markdownTable } from "markdown-table";
import { RequestCode } from "../../src/protocol/request_code.ts";
import { ResponseCode } from "../../src/protocol/response_code.ts";
import { adminPeer } from "../../src/requests/ask.ts";
import { createUser, putRules } from "../../src/admin/users.ts";
import { connector, openSocket } from "../../src/base/tls/connect.ts";
import { systemClock } from "../../src/base/loop/system_clock.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { Dispatch } from "../../src/remoting/dispatch.ts";
import { parseAddress } from "../../src/remoting/host_address.ts";
import { SocketConnection } from "../../src/remoting/socket_connection.ts";
import { type Authority, withAuthority } from "../harness/certificates.ts";
import { accessControlKeys } from "../harness/closed_broker.ts";
import { count, median, time } from "./figures.ts";
import { generator, runLoad } from "./generator.ts";
import { machineFacts } from "./machine.ts";
import { apachePeer, type Peer, rmqPeer, type RunningPeer } from "./peers.ts";

const { values: options } = parseArgs({
  options: {
    /** rmq or apache */
    only: { type: "string" },
    /** on or off: only the broker with or without access control */
    users: { type: "string" },
    executable: { type: "string" },
    seconds: { type: "string", default: "2" },
    rounds: { type: "string", default: "5" },
    /** Seconds per case. On two cores a JVM compiles for about a minute. */
    "warm-up": { type: "string", default: "35" },
  },
});

const ADMIN = { accessKey: "operator", secretKey: "the operator's password" };
/** An ordinary user, because a super user skips the rules. */
const SENDER = { username: "shop", password: "the password of the shop" };
const TOPIC = "orders";
const RECONNECTS = 1000;
const TIMEOUT_MS = 60_000;
let servers: RunningPeer[] = [];
const program = await generator();

async function send({ address, pid }: RunningPeer, args: readonly string[]) {
  const target = ["--addr", address, "--pid", `${pid}`, "--topic", TOPIC];
  const report = await runLoad(program, ["send", ...target, "--size", "256", ...args]);
  if (!report.succeeded) throw new Error(`no send succeeded: ${JSON.stringify(report.errors)}`);
  if (report.error_count > 0) console.log(`${report.error_count} of the sends failed`);
  return report;
}

async function addSender({ address }: RunningPeer): Promise<void> {
  const client = new RemotingClient({ credentials: ADMIN });
  const broker = adminPeer(client, address, TIMEOUT_MS);
  const rule = { resource: `Topic:${TOPIC}`, actions: ["Pub", "Create", "Get"], sourceIps: [] } as const;
  await createUser(broker, SENDER);
  await putRules(broker, { ...SENDER, rules: [{ ...rule, policyType: "Custom", decision: "Allow" }] });
  client.close();
}

/** Runs `work` while the other servers are suspended: an idle JVM takes much of a core. */
async function alone<T>(server: RunningPeer, work: () => Promise<T>): Promise<T> {
  const signalOthers = (signal: string) =>
    servers.forEach(({ pid }) => pid === server.pid || process.kill(pid, signal));
  signalOthers("SIGSTOP");
  return await work().finally(() => signalOthers("SIGCONT"));
}

/** The cases alternate, so that a change in the machine's speed affects all of them. */
async function sendCosts(cases: Record<string, [RunningPeer, ...string[]]>): Promise<string> {
  const rows = Object.entries(cases).map(([name, [server, ...args]]) => ({
    name,
    run: (seconds: string) =>
      alone(server, () => send(server, [...args, "--conns", "8", "--window", "64", "--duration", seconds])),
    runs: [] as { rate: number; cpuMicros: number }[],
  }));
  for (const { run } of rows) await run(options["warm-up"]);
  for (let round = 0; round < Number(options.rounds); round++) {
    for (const { run, runs } of rows) {
      const { send, cost } = await run(options.seconds);
      runs.push({ rate: send!.throughput.msgs_per_s, cpuMicros: cost.target!.cpu_us_per_msg! });
    }
  }
  const lines = rows.map(({ name, runs }) => {
    const { rate, cpuMicros } = median(runs);
    return [name, count(rate), cpuMicros.toFixed(2), runs.map((run) => run.cpuMicros.toFixed(2)).join(" ")];
  });
  return markdownTable([["8 × 64, 256 B", "msgs/s", "µs CPU per message", "each round"], ...lines]);
}

/** Full handshakes, each followed by a request, while another client sends 1,000 messages a second. */
async function reconnects(server: RunningPeer, tls: readonly string[]): Promise<string> {
  const sending = send(server, [...tls, "--rate", "1000", "--duration", "4"]);
  await delay(500);
  const connect = connector({ verifiesServer: false });
  const request = { code: RequestCode.GET_MAX_OFFSET, fields: { topic: TOPIC, queueId: "0" } };
  const startMs = performance.now();
  const connections = await Promise.all(Array.from({ length: RECONNECTS }, async () => {
    const socket = await openSocket(parseAddress(server.address), TIMEOUT_MS, connect);
    const connection = new SocketConnection(socket, { dispatch: new Dispatch(), clock: systemClock });
    const { code, remark } = await connection.request(request, TIMEOUT_MS);
    if (code !== ResponseCode.SUCCESS) throw new Error(`a reconnected client got code ${code}: ${remark}`);
    return connection;
  }));
  const took = time((performance.now() - startMs) * 1000);
  const { p99_us } = (await sending).send!.latency!;
  for (const connection of connections) connection.close();
  return `${RECONNECTS} reconnects: ${took}; p99 of other sends meanwhile: ${time(p99_us)}`;
}

async function measure(peer: Peer, ca: Authority): Promise<void> {
  const { certPath, keyPath } = ca.issue("server", { isRsa: true });
  const keys = {
    "tls.server.mode": "permissive",
    "tls.test.mode.enable": "false",
    "tls.server.certPath": certPath,
    "tls.server.keyPath": keyPath,
  };
  await using stack = new AsyncDisposableStack();
  const start = async (more = {}) => {
    const directory = mkdtempSync(join(ca.directory, "broker-"));
    stack.defer(() => rmSync(directory, { recursive: true }));
    return stack.adopt(await peer.start(directory, "ASYNC_FLUSH", { ...keys, ...more }), (one) => one.stop());
  };
  const open = options.users === "on" ? undefined : await start();
  const closed = options.users === "off" ? undefined : await start(accessControlKeys(ADMIN));
  servers = [open ?? [], closed ?? []].flat();
  if (closed) await addSender(closed);
  const [tls, user] = [["--tls-ca", ca.certPath], ["--user", `${SENDER.username}=${SENDER.password}`]];
  const table = await sendCosts({
    ...open && { plain: [open], TLS: [open, ...tls] },
    ...closed && { "access control": [closed, ...user], both: [closed, ...user, ...tls] },
  });
  console.log(`\n${peer.version}\n${table}`);
  if (open) console.log(await alone(open, () => reconnects(open, tls)));
}

await withAuthority(async (ca) => {
  const root = fileURLToPath(new URL("../..", import.meta.url));
  console.log(machineFacts(ca.directory).join("\n"));
  if (options.only !== "apache") await measure(await rmqPeer(root, options.executable), ca);
  if (options.only !== "rmq") await measure(await apachePeer(), ca);
});
// Deno may otherwise wait for the pipes of processes that have ended.
process.exit(0);
