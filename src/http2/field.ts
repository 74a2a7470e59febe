// SPDX-License-Identifier: Apache-2.0

/** What HPACK adds to the size of every field. */
const OVERHEAD_BYTES = 32;
const VALID_NAME = /^[a-z0-9!#$%&'*+.^_`|~-]+$/;
const INVALID_IN_VALUE = /[\0\r\n]/;

/** What a name means in a request. The pseudo-headers are bits, so that a number can hold a set of them. */
export const Role = {
  METHOD: 1,
  SCHEME: 2,
  PATH: 4,
  AUTHORITY: 8,
  ORDINARY: 16,
  CONTENT_LENGTH: 17,
  TE: 18,
  FORBIDDEN: 19,
} as const;

const ROLES = new Map<string, number>([
  [":method", Role.METHOD],
  [":scheme", Role.SCHEME],
  [":path", Role.PATH],
  [":authority", Role.AUTHORITY],
  ["content-length", Role.CONTENT_LENGTH],
  ["te", Role.TE],
  ["connection", Role.FORBIDDEN],
  ["keep-alive", Role.FORBIDDEN],
  ["proxy-connection", Role.FORBIDDEN],
  ["transfer-encoding", Role.FORBIDDEN],
  ["upgrade", Role.FORBIDDEN],
]);

function roleOf(name: string): number {
  return ROLES.get(name) ?? (VALID_NAME.test(name) ? Role.ORDINARY : Role.FORBIDDEN);
}

/** A header field. It is validated once, however many requests take it from HPACK's table. */
export class Field {
  readonly isValid: boolean;

  constructor(readonly name: string, readonly value: string, readonly role = roleOf(name)) {
    this.isValid = role === Role.TE
      ? value === "trailers"
      : role !== Role.FORBIDDEN && !INVALID_IN_VALUE.test(value);
  }

  get byteCount(): number {
    return this.name.length + this.value.length + OVERHEAD_BYTES;
  }
}
