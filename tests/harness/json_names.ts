// SPDX-License-Identifier: Apache-2.0
/**
 * `JSON.parse` of V8 (13 to 15 at least, so on Deno) may read a name that begins with an escape as `\`, once an object
 * with that name was read. Only randomly generated names begin that way. [nodejs/node#63785]
 */
export function hasEscapedNames(json: string): boolean {
  return /[{,]\s*"\\/.test(json);
}
