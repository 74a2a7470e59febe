// SPDX-License-Identifier: Apache-2.0

type Members = readonly { readonly clientId: string }[];

/**
 * Caches a value derived from a group's client ids until the membership changes: after each change, every
 * member asks for it. A client that reconnected before its old connection closed is listed once, since it
 * takes only one share.
 */
export function perMembership<T>(derive: (clientIds: string[]) => T): (members: Members) => T {
  const values = new WeakMap<Members, T>();
  return (members) => {
    if (!values.has(members)) {
      values.set(
        members,
        derive([...new Set(members.map(({ clientId }) => clientId))]),
      );
    }
    return values.get(members)!;
  };
}
