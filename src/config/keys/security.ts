// SPDX-License-Identifier: Apache-2.0
import { area, fixed, ignored, ignoredKey } from "../key.ts";
import { flag, text } from "../kinds.ts";

const NO_ACCESS_CONTROL = "access control is not supported, and requests would pass unchecked";

/** Access control: the ACL files of 4.x and 5.x, and the users of 5.3. */
export const accessArea = area("Access control", {
  aclEnable: fixed(flag(), false, NO_ACCESS_CONTROL, { important: true })
    .doc("Check requests against plain_acl.yml (up to 5.3.2)."),
  authenticationEnabled: fixed(flag(), false, NO_ACCESS_CONTROL).doc("Authenticate clients."),
  authorizationEnabled: fixed(flag(), false, NO_ACCESS_CONTROL).doc("Check what each user may do."),
  ...ignored(`
    authenticationProvider:text  authenticationMetadataProvider:text  authenticationStrategy:text
    authenticationWhitelist:text
  `),
  initAuthenticationUser: ignoredKey(text("JSON"), undefined, { secret: true }),
  innerClientAuthenticationCredentials: ignoredKey(text("JSON"), undefined, { secret: true }),
  ...ignored(`
    authorizationProvider:text  authorizationMetadataProvider:text  authorizationStrategy:text
    authorizationWhitelist:text  migrateAuthFromV1Enabled=false  userCacheMaxNum=1000
    userCacheExpiredSecond:s=600  userCacheRefreshSecond:s=60  aclCacheMaxNum=1000
    aclCacheExpiredSecond:s=600  aclCacheRefreshSecond:s=60  statefulAuthenticationCacheMaxNum=10000
    statefulAuthenticationCacheExpiredSecond:s=60  statefulAuthorizationCacheMaxNum=10000
    statefulAuthorizationCacheExpiredSecond:s=60  authConfigPath:path  configName:text  clusterName:text
  `),
}, "Not supported; keys that enable it are rejected.");
