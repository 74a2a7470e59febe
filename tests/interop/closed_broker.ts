// SPDX-License-Identifier: Apache-2.0
import type { Credentials } from "../../src/remoting/signature.ts";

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
