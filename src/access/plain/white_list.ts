// SPDX-License-Identifier: Apache-2.0
/** The address patterns of ACL 1.0. [RMQ RemoteAddressStrategyFactory] */
import { parseIp } from "../../remoting/host_address.ts";

export type AddressTest = (ip: Uint8Array) => boolean;

const EVERY_ADDRESS = ["*", "*.*.*.*", "*:*:*:*:*:*:*:*"];

/** A blank pattern matches nothing. @throws Error if the pattern is invalid */
export function parseWhiteList(pattern: string): AddressTest {
  if (pattern.trim() === "") return () => false;
  if (EVERY_ADDRESS.includes(pattern.trim())) return () => true;
  const [, prefix = "", list = pattern] = /^([^{]*)\{(.*)\}\s*$/.exec(pattern) ?? [];
  const tests = list.split(",").map((item) => parseRange((prefix + item.trim()).trim()));
  return (ip) => tests.some((test) => test(ip));
}

/** An address in which groups may be `*` or `from-to`. Groups after a final `*` may be omitted. */
function parseRange(text: string): AddressTest {
  const [separator, groupCount, highest] = text.includes(":") ? [":", 8, "ffff"] : [".", 4, "255"];
  const groups = text.split(separator);
  while (groups.at(-1) === "*" && groups.length < groupCount && !text.includes("::")) groups.push("*");
  const bounds = groups.map((group) => group === "*" ? ["0", highest] : group.split("-"));
  const [low, high] = [0, -1].map((end) => parseIp(bounds.map((pair) => pair.at(end)).join(separator)));
  if (
    low === undefined || high?.length !== low.length || groups[0] === "*" ||
    bounds.some(({ length }) => length > 2)
  ) {
    throw new Error(
      `"${text}" is not an address pattern such as 10.0.0.1, 10.0.0.*, 10.0.0.1-9 or 10.0.0.{1,2}`,
    );
  }
  const [from, to] = [groupsOf(low), groupsOf(high)];
  return (ip) =>
    ip.length === low.length && groupsOf(ip).every((group, at) => group >= from[at] && group <= to[at]);
}

function groupsOf(ip: Uint8Array): number[] {
  return ip.length === 4 ? [...ip] : Array.from({ length: 8 }, (_, at) => ip[at * 2] << 8 | ip[at * 2 + 1]);
}
