// SPDX-License-Identifier: Apache-2.0
/** The security checks of `rmq doctor`: open ports, users, passwords and certificates. */
import { X509Certificate } from "node:crypto";
import type { TLSSocket } from "node:tls";
import { isWellKnown, passwordWeakness } from "../../../access/passwords.ts";
import { CertificateFiles, type CertificatePaths, expiryMs } from "../../../base/tls/certificate_files.ts";
import { connector, openSocket } from "../../../base/tls/connect.ts";
import { printable } from "../../../base/text/printable.ts";
import { type AdminPeer, ask } from "../../../requests/ask.ts";
import { runtimeInfo } from "../../../requests/brokers.ts";
import { type Cluster, memberName } from "../../../admin/cluster.ts";
import { describeError } from "../../../admin/checks/sentences.ts";
import { parseSettings } from "../../../requests/settings_text.ts";
import { listUsers } from "../../../admin/users.ts";
import type { BrokerSettings } from "../../../config/broker_settings.ts";
import { HIDDEN_PASSWORD, type UserInfo } from "../../../protocol/bodies/users.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import { RemotingIoError } from "../../../remoting/errors.ts";
import { parseAddress } from "../../../remoting/host_address.ts";
import { exposure, isOn, PROTOCOL_PORTS, type ServerConfig, textOf, usersKey } from "./exposure.ts";
import { type SecurityFinding, securityFinding } from "./security_findings.ts";

const EXPIRY_WARNING_MS = 30 * 86_400_000;

/** Checks a broker's configuration file and the certificates that it names. */
export function fileSecurity(
  server: string,
  { settings, entries }: { settings: BrokerSettings; entries: ReadonlyMap<string, string> },
): SecurityFinding[] {
  const { tls, haProtection, initialUser, innerCredentials } = settings;
  const users = [initialUser, innerCredentials].flatMap((keys) =>
    keys === undefined ? [] : [{ username: keys.accessKey, password: keys.secretKey }]
  );
  const sides = [tls.server.mode === "disabled" ? {} : tls.server, tls.client ?? {}];
  return [
    ...exposure({ server, entries, isBroker: true }),
    ...passwordFindings(server, users),
    ...certificatesInFiles(server, [...sides, ...Object.values(haProtection?.tls ?? {})]),
  ];
}

/** Checks every server that responds. The cluster checks report the others. */
export async function clusterSecurity(cluster: Cluster): Promise<SecurityFinding[]> {
  const brokers = await cluster.brokers().catch(() => []);
  const ofServers = await Promise.all([
    ...cluster.nameServers.map((address) => serverSecurity(cluster, cluster.at(address), address, false)),
    ...brokers.map((broker) => serverSecurity(cluster, broker, memberName(broker), true)),
  ]);
  return [...ofServers.flat(), ...certificatesInFiles("this client", [cluster.tls ?? {}])];
}

async function serverSecurity(cluster: Cluster, peer: AdminPeer, server: string, isBroker: boolean) {
  const findings: SecurityFinding[] = [];
  try {
    const code = isBroker ? RequestCode.GET_BROKER_CONFIG : RequestCode.GET_NAMESRV_CONFIG;
    const entries = new Map(parseSettings(await askText(peer, code)));
    if (isBroker) await addDefaultPorts(entries, peer);
    const config = { server, isBroker, entries };
    findings.push(...exposure(config), ...await presentedCertificate(cluster, peer, config));
    if (isOn(config, usersKey(config))) findings.push(...userFindings(server, await listUsers(peer)));
    if (isBroker && isOn(config, "aclEnable")) findings.push(...await accountFindings(server, peer));
  } catch (error) {
    if (error instanceof RemotingIoError && findings.length === 0) return [];
    findings.push(securityFinding("securityUnchecked", { server, error: describeError(error) }));
  }
  return findings;
}

/** `standalone` and `--enable-proxy` open ports that are not in the configuration. */
async function addDefaultPorts(entries: Map<string, string>, broker: AdminPeer): Promise<void> {
  const info = await runtimeInfo(broker);
  for (const [key, name] of PROTOCOL_PORTS) {
    const address = info.get(name);
    if (address === undefined || Number(entries.get(key)) > 0) continue;
    entries.set(key, String(parseAddress(address).port));
  }
}

async function askText(peer: AdminPeer, code: number): Promise<string> {
  return new TextDecoder().decode((await ask(peer, code)).body ?? undefined);
}

interface PlainAcl {
  globalWhiteAddrs?: string[];
  plainAccessConfigs?: {
    accessKey: string;
    secretKey?: string;
    admin?: boolean;
    whiteRemoteAddress?: string;
  }[];
}

/** The accounts and white lists of ACL 1.0. */
async function accountFindings(server: string, peer: AdminPeer): Promise<SecurityFinding[]> {
  const { globalWhiteAddrs = [], plainAccessConfigs: accounts = [] }: PlainAcl = JSON.parse(
    await askText(peer, RequestCode.GET_BROKER_CLUSTER_ACL_CONFIG),
  );
  const users = accounts.map(({ accessKey: username, secretKey: password, admin }): UserInfo => (
    { username, password, userType: admin ? "Super" : "Normal" }
  ));
  const list = listOf([...globalWhiteAddrs, ...accounts.flatMap((one) => one.whiteRemoteAddress || [])]);
  const whiteLists = list === "" ? [] : [securityFinding("whiteListed", { server, key: "ACL 1.0", list })];
  return [...userFindings(server, users), ...whiteLists];
}

const listOf = (items: readonly string[]) => printable([...new Set(items)].join(", "));
const namesOf = (users: readonly UserInfo[]) => listOf(users.map(({ username }) => username).sort());

function* userFindings(server: string, all: readonly UserInfo[]): Generator<SecurityFinding> {
  const users = all.filter(({ userStatus }) => userStatus !== "disable");
  const names = namesOf(users.filter(({ userType }) => userType === "Super")) || "-";
  yield securityFinding("users", { server, count: users.length, names });
  if (users.some(({ password = HIDDEN_PASSWORD }) => password === HIDDEN_PASSWORD)) {
    yield securityFinding("passwordsHidden", { server });
  }
  yield* passwordFindings(server, users);
}

function* passwordFindings(server: string, users: readonly UserInfo[]): Generator<SecurityFinding> {
  const weak = users.filter(({ username, password }) => passwordWeakness(username, password) !== undefined);
  const known = weak.filter(({ password = "" }) => isWellKnown(password));
  const others = weak.filter((user) => !known.includes(user));
  if (known.length > 0) yield securityFinding("passwordKnown", { server, names: namesOf(known) });
  if (others.length > 0) yield securityFinding("passwordWeak", { server, names: namesOf(others) });
}

/** Makes a handshake, because the certificate in use may differ from the one in the server's files. */
async function presentedCertificate(
  { tls }: Cluster,
  { address, timeoutMs }: AdminPeer,
  config: ServerConfig,
) {
  const { server } = config;
  const isExpected = tls !== undefined || textOf(config, "tls.server.certPath") !== "";
  if (
    !isExpected || isOn(config, "tls.test.mode.enable") || textOf(config, "tls.server.mode") === "disabled"
  ) {
    return [];
  }
  try {
    const connect = connector({ ...tls, verifiesServer: false });
    const socket = await openSocket(parseAddress(address), timeoutMs, connect) as TLSSocket;
    const { raw } = socket.getPeerCertificate();
    socket.destroy();
    return [expiryFinding(server, new X509Certificate(raw))];
  } catch (error) {
    return [securityFinding("tlsBroken", { server, error: describeError(error) })];
  }
}

/** Reports each own certificate, and a trust file by the authority that lasts longest. */
function certificatesInFiles(server: string, sides: readonly CertificatePaths[]): SecurityFinding[] {
  try {
    const certificates = sides.flatMap((paths) => {
      const { own, trusted } = new CertificateFiles(paths).current;
      return [...own, ...trusted.toSorted((a, b) => expiryMs([a]) - expiryMs([b])).slice(-1)];
    });
    const distinct = new Map(certificates.map((one) => [one.fingerprint256, one]));
    return Array.from(distinct.values(), (one) => expiryFinding(server, one));
  } catch (error) {
    return [securityFinding("tlsBroken", { server, error: describeError(error) })];
  }
}

function expiryFinding(server: string, certificate: X509Certificate): SecurityFinding {
  const endMs = expiryMs([certificate]);
  const name = listOf((certificate.subject || certificate.serialNumber).split("\n"));
  const values = { server, name, date: new Date(endMs).toISOString().split("T")[0] };
  if (endMs < Date.now()) return securityFinding("certificateExpired", values);
  return securityFinding(
    endMs < Date.now() + EXPIRY_WARNING_MS ? "certificateExpiring" : "certificateOk",
    values,
  );
}
