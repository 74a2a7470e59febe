// SPDX-License-Identifier: Apache-2.0
import { type Area, area, ignored, key } from "../key.ts";
import { flag, path, text } from "../kinds.ts";

/** The JSON keys of the name and the password. */
const CREDENTIAL_KEYS = {
  initAuthenticationUser: ["username", "password"],
  innerClientAuthenticationCredentials: ["accessKey", "secretKey"],
} as const;

/** Undefined if the value is empty or invalid. */
function credentialsIn(value: string | undefined, [nameKey, secretKey]: readonly [string, string]) {
  try {
    const { [nameKey]: name, [secretKey]: secret } = JSON.parse(value ?? "");
    const isValid = [name, secret].every((part) => typeof part === "string" && part.trim() !== "");
    return isValid ? { accessKey: name as string, secretKey: secret as string } : undefined;
  } catch {
    return undefined;
  }
}

/** Apache's own classes, without `org.apache.rocketmq.auth.`. Ignoring another one would skip its checks. */
const KNOWN_CLASSES = {
  authenticationProvider: ["authentication.provider.DefaultAuthenticationProvider"],
  authenticationMetadataProvider: ["authentication.provider.LocalAuthenticationMetadataProvider"],
  authenticationStrategy: [
    "authentication.strategy.StatelessAuthenticationStrategy",
    "authentication.strategy.StatefulAuthenticationStrategy",
  ],
  authorizationProvider: ["authorization.provider.DefaultAuthorizationProvider"],
  authorizationMetadataProvider: ["authorization.provider.LocalAuthorizationMetadataProvider"],
  authorizationStrategy: [
    "authorization.strategy.StatelessAuthorizationStrategy",
    "authorization.strategy.StatefulAuthorizationStrategy",
  ],
};

const credentials = () => key(text("JSON"), undefined, { secret: true });
const javaClass = () =>
  key(text("class"), undefined).doc("Optional. Only Apache's own classes are accepted.");
const requestList = (value = "") => value.split(",").map((item) => item.trim()).filter(Boolean);

const keysOfBothRoles = {
  accessDryRun: key(flag(), false, { live: true }).as("accessDryRun")
    .doc(
      "Log and count refusals, but serve the requests. Changes of users and configuration are still refused.",
    ),
  initAuthenticationUser: credentials().as(
    "initialUser",
    (json) => credentialsIn(json, CREDENTIAL_KEYS.initAuthenticationUser),
  )
    .doc(
      "A super user to create at startup, with `username` and `password`. A deleted name is not created again.",
    ),
  innerClientAuthenticationCredentials: credentials()
    .as(
      "innerCredentials",
      (json) => credentialsIn(json, CREDENTIAL_KEYS.innerClientAuthenticationCredentials),
    )
    .doc(
      "The `accessKey` and `secretKey` that sign this server's own requests; created as a super user, unless it was deleted.",
    ),
  catalogSet: key(text("brokerName"), undefined).as("catalogSet", (name) => name?.trim() || undefined)
    .doc(
      "Only in rmq. The broker set that keeps [the catalog](../operate/catalog.md) of users, quotas, topics and groups for all servers.",
    ),
  authenticationWhitelist: key(text(), undefined).as("authenticationWhitelist", requestList)
    .doc(
      "Request codes or gRPC message names, separated by commas, that need no signature unless they need a right.",
    ),
  authorizationWhitelist: key(text(), undefined).as("authorizationWhitelist", requestList)
    .doc("Request codes or gRPC message names, separated by commas, that need no right."),
  passwordKeyFile: key(text("path"), undefined).as("passwordKeyFile", (file) => file ?? "")
    .doc("File with the key that encrypts stored passwords. Without it, `RMQ_PASSWORD_KEY` is used if set."),
};

const ABOUT =
  "See [access control](../deploy/access-control.md). Only `accessDryRun` can be changed over the network.";

/** Access control: the ACL files of 4.x and 5.x, and the users of 5.3. */
export const accessArea = area("Access control", {
  authenticationEnabled: key(flag(), false).as("authenticationEnabled").doc(
    "Require a user's signature on every request (ACL 2.0).",
  ),
  authorizationEnabled: key(flag(), false).as("authorizationEnabled").doc(
    "Check what each user may do (ACL 2.0).",
  ),
  ...keysOfBothRoles,
  aclEnable: key(flag(), false, { important: true }).as("aclEnable").doc(
    "Check requests against `conf/plain_acl.yml` and `conf/acl/` in `rocketmqHome` (ACL 1.0).",
  ),
  "rocketmq.acl.plain.file": key(path(), "conf/plain_acl.yml").as("plainAclFile").doc(
    "The main file of ACL 1.0, relative to `rocketmqHome`.",
  ),
  migrateAuthFromV1Enabled: key(flag(), false).as("migratesAccounts").doc(
    "At every start, create a user for each account of ACL 1.0 that never had one.",
  ),
  authenticationProvider: javaClass(),
  authenticationMetadataProvider: javaClass(),
  authenticationStrategy: javaClass(),
  authorizationProvider: javaClass(),
  authorizationMetadataProvider: javaClass(),
  authorizationStrategy: javaClass(),
  ...ignored(`
    userCacheMaxNum=1000  userCacheExpiredSecond:s=600  userCacheRefreshSecond:s=60  aclCacheMaxNum=1000
    aclCacheExpiredSecond:s=600  aclCacheRefreshSecond:s=60  statefulAuthenticationCacheMaxNum=10000
    statefulAuthenticationCacheExpiredSecond:s=60  statefulAuthorizationCacheMaxNum=10000
    statefulAuthorizationCacheExpiredSecond:s=60  authConfigPath:path  configName:text  clusterName:text
  `),
}, ABOUT);

/** The switch has its own name, because Apache's name servers ignore a broker's keys in a shared file. */
export const nameServerAccessArea = area("Access control of the name server", {
  namesrvAuthenticationEnabled: key(flag(), false).as("requiresSignatures").doc(
    "Require signatures and rights. Apache brokers before 5.3 can't register then.",
  ),
  ...keysOfBothRoles,
}, ABOUT);

/** The keys of an area above that no request may change. */
export function fixedAccessKeys({ keys }: Area): string[] {
  return Object.keys(keys).filter((name) => keys[name].support === "supported" && !keys[name].live);
}

/** The first value that can't be used. That stops the start only while access control is on. */
function accessProblem(values: Readonly<Record<string, unknown>>) {
  const textOf = (key: string) => String(values[key] ?? "").trim();
  for (const [key, names] of Object.entries(CREDENTIAL_KEYS)) {
    if (textOf(key) === "" || credentialsIn(textOf(key), names) !== undefined) continue;
    return { key, reason: `it must be {"${names[0]}":"…","${names[1]}":"…"}` };
  }
  for (const [key, names] of Object.entries(KNOWN_CLASSES)) {
    const known = ["", ...names.map((name) => `org.apache.rocketmq.auth.${name}`)];
    if (!known.includes(textOf(key))) return { key, reason: "rmq can't load Java classes" };
  }
  return undefined;
}

export function accessContradiction(values: Readonly<Record<string, unknown>>) {
  const { catalogSet, innerClientAuthenticationCredentials: inner } = values as Record<
    string,
    string | undefined
  >;
  if (catalogSet?.trim() && !credentialsIn(inner, CREDENTIAL_KEYS.innerClientAuthenticationCredentials)) {
    return {
      key: "catalogSet",
      reason: "it needs innerClientAuthenticationCredentials, the same on all servers",
    };
  }
  const switches = [
    "authenticationEnabled",
    "authorizationEnabled",
    "aclEnable",
    "namesrvAuthenticationEnabled",
  ];
  return switches.some((key) => values[key] === true) ? accessProblem(values) : undefined;
}

export function accessRisks(values: Readonly<Record<string, unknown>>): string[] {
  const problem = accessProblem(values);
  return problem === undefined ? [] : [`${problem.key} is ignored: ${problem.reason}.`];
}
