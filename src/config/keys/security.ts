// SPDX-License-Identifier: Apache-2.0
import { type Area, area, ignored, key } from "../key.ts";
import { flag, kind, path, text } from "../kinds.ts";

/** A name and a password as JSON; null if the value is empty. */
function credentials(nameKey: string, secretKey: string) {
  const json = kind("JSON", `{"${nameKey}":"…","${secretKey}":"…"}`, (value) => {
    if (value.trim() === "") return null;
    try {
      const { [nameKey]: name, [secretKey]: secret } = JSON.parse(value);
      const isValid = [name, secret].every((part) => typeof part === "string" && part.trim() !== "");
      return isValid ? { accessKey: name as string, secretKey: secret as string } : undefined;
    } catch {
      return undefined;
    }
  });
  return key(json, undefined, { secret: true });
}

const requestList = (value = "") => value.split(",").map((item) => item.trim()).filter(Boolean);

/** Apache's own classes are accepted. Ignoring another one would skip the checks that it makes. */
function javaClass(...names: string[]) {
  const known = ["", ...names.map((name) => `org.apache.rocketmq.auth.${name}`)];
  const reject = (value: string) => known.includes(value) ? undefined : "rmq can't load Java classes";
  return key(text("class"), undefined, { reject }).doc("Optional. Only Apache's own classes are accepted.");
}

const keysOfBothRoles = {
  accessDryRun: key(flag(), false, { live: true }).as("accessDryRun")
    .doc(
      "Log and count refusals, but serve the requests. Changes of users and configuration are still refused.",
    ),
  initAuthenticationUser: credentials("username", "password").as("initialUser", (keys) => keys ?? undefined)
    .doc("A super user to create at startup if absent, with `username` and `password`."),
  innerClientAuthenticationCredentials: credentials("accessKey", "secretKey")
    .as("innerCredentials", (keys) => keys ?? undefined)
    .doc(
      "The `accessKey` and `secretKey` that sign this server's own requests; created as a super user if absent.",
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

const ABOUT = "See [access control](security.md). Only `accessDryRun` can be changed over the network.";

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
    "At every start, create a user for each account of ACL 1.0 that has none.",
  ),
  authenticationProvider: javaClass("authentication.provider.DefaultAuthenticationProvider"),
  authenticationMetadataProvider: javaClass("authentication.provider.LocalAuthenticationMetadataProvider"),
  authenticationStrategy: javaClass(
    "authentication.strategy.StatelessAuthenticationStrategy",
    "authentication.strategy.StatefulAuthenticationStrategy",
  ),
  authorizationProvider: javaClass("authorization.provider.DefaultAuthorizationProvider"),
  authorizationMetadataProvider: javaClass("authorization.provider.LocalAuthorizationMetadataProvider"),
  authorizationStrategy: javaClass(
    "authorization.strategy.StatelessAuthorizationStrategy",
    "authorization.strategy.StatefulAuthorizationStrategy",
  ),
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
