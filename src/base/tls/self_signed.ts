// SPDX-License-Identifier: Apache-2.0
/** Makes the certificate of a server that was given none. `node:crypto` can sign one but not build one. */
import { generateKeyPairSync, randomBytes, sign } from "node:crypto";

const DAY_MS = 86_400_000;
const VALID_DAYS = 3650;
/** From this year on, RFC 5280 writes years with four digits. */
const FIRST_LONG_YEAR = 2050;

const Tag = {
  INTEGER: 0x02,
  BITS: 0x03,
  OCTETS: 0x04,
  OID: 0x06,
  UTF8: 0x0c,
  SHORT_TIME: 0x17,
  LONG_TIME: 0x18,
  SEQUENCE: 0x30,
  SET: 0x31,
  DNS_NAME: 0x82,
  IP_ADDRESS: 0x87,
  VERSION: 0xa0,
  EXTENSIONS: 0xa3,
} as const;
const ECDSA_WITH_SHA256 = "2a8648ce3d040302";
const COMMON_NAME = "550403";
const ALTERNATIVE_NAMES = "551d11";
const VERSION_3 = 2;

/** A new P-256 key and an X.509 certificate for localhost, both as PEM. */
export function selfSigned(nowMs = Date.now()): { key: string; cert: string } {
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "prime256v1" });
  const algorithm = sequence(oid(ECDSA_WITH_SHA256));
  const host = Buffer.from("localhost");
  const name = sequence(der(Tag.SET, sequence(oid(COMMON_NAME), der(Tag.UTF8, host))));
  const names = sequence(der(Tag.DNS_NAME, host), der(Tag.IP_ADDRESS, Buffer.of(127, 0, 0, 1)));
  const signed = sequence(
    der(Tag.VERSION, der(Tag.INTEGER, Buffer.of(VERSION_3))),
    // The first byte keeps the serial number positive.
    der(Tag.INTEGER, Buffer.of(1), randomBytes(15)),
    algorithm,
    name,
    sequence(time(nowMs - DAY_MS), time(nowMs + VALID_DAYS * DAY_MS)),
    name,
    publicKey.export({ type: "spki", format: "der" }),
    der(Tag.EXTENSIONS, sequence(sequence(oid(ALTERNATIVE_NAMES), der(Tag.OCTETS, names)))),
  );
  const whole = sequence(signed, algorithm, der(Tag.BITS, Buffer.of(0), sign("sha256", signed, privateKey)));
  const lines = whole.toString("base64").replace(/.{1,64}/g, "$&\n");
  return {
    key: privateKey.export({ type: "pkcs8", format: "pem" }) as string,
    cert: `-----BEGIN CERTIFICATE-----\n${lines}-----END CERTIFICATE-----\n`,
  };
}

function der(tag: number, ...parts: Uint8Array[]): Buffer {
  const content = Buffer.concat(parts);
  const { length } = content;
  const size = length < 0x80
    ? [length]
    : length < 0x100
    ? [0x81, length]
    : [0x82, length >> 8, length & 0xff];
  return Buffer.concat([Buffer.of(tag, ...size), content]);
}

const sequence = (...parts: Uint8Array[]) => der(Tag.SEQUENCE, ...parts);
const oid = (hex: string) => der(Tag.OID, Buffer.from(hex, "hex"));

function time(atMs: number): Buffer {
  const date = new Date(atMs);
  const text = date.toISOString().replace(/[-:T]|\.\d+/g, "");
  return date.getUTCFullYear() < FIRST_LONG_YEAR
    ? der(Tag.SHORT_TIME, Buffer.from(text.slice(2)))
    : der(Tag.LONG_TIME, Buffer.from(text));
}
