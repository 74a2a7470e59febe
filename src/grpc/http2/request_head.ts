// SPDX-License-Identifier: Apache-2.0
import { type Field, Role } from "./field.ts";

const REQUIRED_ROLES = Role.METHOD | Role.SCHEME | Role.PATH;
const FIELD_OVERHEAD_BYTES = 32;
const LENGTH = /^\d{1,15}$/;

/** The headers of a request. Values have one character per byte. */
export class RequestHead {
  method = "";
  path = "";
  authority = "";
  contentLength: number | undefined = undefined;
  /** The size of its ordinary headers, as RFC 9113 counts it. */
  byteCount = 0;

  private constructor(readonly fields: readonly Field[]) {}

  /** Undefined if the request is malformed (RFC 9113, sections 8.2 and 8.3) or a CONNECT. */
  static of(fields: readonly Field[]): RequestHead | undefined {
    const head = new RequestHead(fields);
    let roles = 0, at = 0;
    for (; at < fields.length && fields[at].role < Role.ORDINARY; at++) {
      const { role, value, isValid } = fields[at];
      if (!isValid || roles & role) return undefined;
      roles |= role;
      if (role === Role.METHOD) head.method = value;
      else if (role === Role.PATH) head.path = value;
      else if (role === Role.AUTHORITY) head.authority = value;
    }
    for (; at < fields.length; at++) {
      const field = fields[at];
      if (!isRegular(field)) return undefined;
      head.byteCount += field.name.length + field.value.length + FIELD_OVERHEAD_BYTES;
      if (field.role !== Role.CONTENT_LENGTH) continue;
      if (head.contentLength !== undefined || !LENGTH.test(field.value)) return undefined;
      head.contentLength = Number(field.value);
    }
    return (roles & REQUIRED_ROLES) === REQUIRED_ROLES && head.path !== "" ? head : undefined;
  }

  /** The first value of a header. `name` must be in lower case. */
  get(name: string): string | undefined {
    const fields = this.fields;
    for (let at = 0; at < fields.length; at++) {
      const field = fields[at];
      if (field.name.length === name.length && field.name === name) return field.value;
    }
    return undefined;
  }
}

/** True for a valid field that is not a pseudo-header. */
export function isRegular(field: Field): boolean {
  return field.isValid && field.role >= Role.ORDINARY;
}
