// SPDX-License-Identifier: Apache-2.0
/** Apache's brokers and clients report passwords among their settings. */
const SECRET_KEY = /password|secret|credential|token|initAuthenticationUser|ExporterHeader|socksProxyConfig/i;

export function isSecret(key: string): boolean {
  return SECRET_KEY.test(key);
}

export function masked(key: string, value: string): string {
  return value !== "" && isSecret(key) ? "******" : value;
}
