// SPDX-License-Identifier: Apache-2.0

/** What HPACK adds to the size of every field. */
const OVERHEAD_BYTES = 32;
const VALID_NAME = /^[a-z0-9!#$%&'*+.^_`|~-]+$/;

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

/** False with NUL, LF or CR. */
function isValidValue(value: string): boolean {
  for (let at = 0; at < value.length; at++) {
    const char = value.charCodeAt(at);
    if (char === 0 || char === 0x0a || char === 0x0d) return false;
  }
  return true;
}

/** A header field. It is validated once, however many requests take it from HPACK's table. */
export class Field {
  readonly isValid: boolean;
  readonly byteCount: number;

  /** @param valueBytes the length that the client sent, if `value` was left out */
  constructor(
    readonly name: string,
    readonly value: string,
    readonly role = roleOf(name),
    valueBytes = value.length,
  ) {
    this.isValid = role === Role.TE ? value === "trailers" : role !== Role.FORBIDDEN && isValidValue(value);
    this.byteCount = name.length + valueBytes + OVERHEAD_BYTES;
  }
}

const MAX_SHARED_BYTES = 160;
const MAX_SHARED_NAMES = 256;
const MAX_SHARED_VALUES = 8;
/** The most recent fields of each name. */
const recent = new Map<string, Field[]>();

/** An equal field that another connection holds, or else `field`. Most clients send the same headers. */
export function shared(field: Field): Field {
  if (field.byteCount > MAX_SHARED_BYTES || field.name === "authorization") return field;
  let fields = recent.get(field.name);
  if (fields === undefined) {
    if (recent.size >= MAX_SHARED_NAMES) recent.clear();
    fields = [];
    recent.set(field.name, fields);
  }
  const known = fields.find(({ value, byteCount }) => value === field.value && byteCount === field.byteCount);
  if (known === undefined && fields.push(field) > MAX_SHARED_VALUES) fields.shift();
  return known ?? field;
}
