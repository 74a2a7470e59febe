// SPDX-License-Identifier: Apache-2.0
/** Recognises mistyped security keys. Ignoring one would leave a port open, so it stops the start. */
import { keysOf, type KeyTable } from "./key.ts";
import { accessArea, nameServerAccessArea } from "./keys/security.ts";
import { haProtectionArea, tlsArea } from "./keys/tls.ts";
import { nearestName } from "../base/text/near_name.ts";

const SECURITY_KEYS: KeyTable = keysOf([accessArea, nameServerAccessArea, tlsArea, haProtectionArea]);
const WORD = /[A-Z]+(?![a-z])|[A-Z]?[a-z]+/g;
const SECURITY_WORD = /^(auth|authentic[a-z]*|authori[sz][a-z]*|acls?|tls|ssl)$/i;

/**
 * @param name a key that is not known
 * @param known the keys that it may be a misspelling of
 */
export function resemblesSecurityKey(name: string, known: Iterable<string>): boolean {
  if (hasSecurityWord(name)) return true;
  const near = nearestName(name, known);
  return near !== undefined && (hasSecurityWord(near) || SECURITY_KEYS[near]?.support === "supported");
}

function hasSecurityWord(name: string): boolean {
  return name.match(WORD)?.some((word) => SECURITY_WORD.test(word)) ?? false;
}
