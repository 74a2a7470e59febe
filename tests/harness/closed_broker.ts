// SPDX-License-Identifier: Apache-2.0
import type { Credentials } from "../../src/remoting/signature.ts";

export const INNER = { accessKey: "inner", secretKey: "password-of-inner" };

/** Keys that give `rmq` brokers a catalog, with `INNER` as a super user. */
export function catalogKeys(home: string): Record<string, string> {
  return { catalogSet: home, innerClientAuthenticationCredentials: JSON.stringify(INNER) };
}

/** Keys that turn on ACL 2.0 in an Apache or `rmq` broker, with one super user. */
export function accessControlKeys(admin: Credentials): Record<string, string> {
  const packages = "org.apache.rocketmq.auth";
  return {
    authenticationEnabled: "true",
    authenticationMetadataProvider: `${packages}.authentication.provider.LocalAuthenticationMetadataProvider`,
    authorizationEnabled: "true",
    authorizationMetadataProvider: `${packages}.authorization.provider.LocalAuthorizationMetadataProvider`,
    innerClientAuthenticationCredentials: JSON.stringify(admin),
  };
}
