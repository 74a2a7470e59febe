// SPDX-License-Identifier: Apache-2.0
import { isIP } from "node:net";

/** Splits a list of addresses at semicolons, commas and white space. Chinese input methods write them full-width. */
export function splitAddresses(list: string): string[] {
  const ascii = list.replace(/[！-～]/g, (wide) => wide.normalize("NFKC")).replaceAll("。", ".");
  return ascii.split(/[;,、\s\p{Cf}]+/u).filter((item) => item !== "");
}

/** An IP address or a host name. Not `192.168.3` or `10.0.0.010`, which resolvers turn into other addresses. */
export function isHost(text: string): boolean {
  if (isIP(text) !== 0) return true;
  const labels = text.replace(/\.$/, "").split(".");
  const isNumber = (label: string) => /^(\d{1,10}|0x[\da-f]+)$/i.test(label);
  return labels.every((label) => /^[\w-]+$/.test(label)) &&
    !(isNumber(labels[0]) && isNumber(labels.at(-1)!));
}
