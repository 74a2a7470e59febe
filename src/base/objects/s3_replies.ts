// SPDX-License-Identifier: Apache-2.0
/** Reads the XML of S3 and STS. S3 may send invalid XML with status 200, so nothing partial is accepted. */
import type { Buffer } from "node:buffer";
import { parseXml, XmlElement } from "@rgrove/parse-xml";
import { printable } from "../text/printable.ts";

const MAX_EXPLANATION_LENGTH = 300;

export interface Reply {
  readonly status: number;
  readonly headers: Headers;
  readonly body: Buffer;
}

/** One failed attempt. */
export class RequestError extends Error {
  override name = "RequestError";

  /** @param code the service's name for the error */
  constructor(message: string, readonly isTransient: boolean, readonly code?: string) {
    super(message);
  }
}

/** Undefined unless the body is well-formed. */
export function rootOf({ body }: Reply): XmlElement | undefined {
  try {
    return parseXml(body.toString().trimStart()).root ?? undefined;
  } catch {
    return undefined;
  }
}

function childrenOf(parent: XmlElement | undefined, name: string): XmlElement[] {
  const elements = parent?.children.filter((child) => child instanceof XmlElement) ?? [];
  return elements.filter((child) => child.name === name);
}

/** The text of the first element at a path of names. */
export function textAt(parent: XmlElement | undefined, ...path: string[]): string | undefined {
  return path.reduce((element, name) => childrenOf(element, name).at(0), parent)?.text;
}

export interface Page {
  readonly keys: string[];
  /** Undefined on the last page. */
  readonly nextToken: string | undefined;
}

/** A page of ListObjectsV2. @throws RequestError unless it is complete and answers the request */
export function pageOf(reply: Reply, prefix: string): Page {
  const invalid = (problem: string) => new RequestError(`the listing ${problem}`, true);
  const root = rootOf(reply);
  if (root === undefined) throw invalid("is cut off or is not XML");
  if (root.name === "Error") throw errorOf(reply);
  if (root.name !== "ListBucketResult") {
    throw new RequestError("the reply is no listing; check the endpoint and its addressing style", false);
  }
  const keys = childrenOf(root, "Contents").map((entry) => textAt(entry, "Key") ?? "");
  if (!keys.every((key) => key.startsWith(prefix))) throw invalid("has keys that were not asked for");
  // Services differ in whether they count folders.
  const count = keys.length + childrenOf(root, "CommonPrefixes").length;
  if (Number(textAt(root, "KeyCount")) > count) throw invalid("has fewer keys than it states");
  const isTruncated = textAt(root, "IsTruncated")?.trim().toLowerCase();
  if (isTruncated === "false") return { keys, nextToken: undefined };
  const nextToken = textAt(root, "NextContinuationToken");
  if (isTruncated !== "true" || !nextToken) throw invalid("neither ends nor says how it continues");
  return { keys, nextToken };
}

/** AWS's SDKs retry these whatever the status is. */
const TRANSIENT_CODES = [
  "BadDigest",
  "IDPCommunicationError",
  "IncompleteBody",
  "InternalError",
  "OperationAborted",
  "PriorRequestNotComplete",
  "RequestLimitExceeded",
  "RequestThrottled",
  "RequestTimeout",
  "RequestTimeoutException",
  "SlowDown",
  "Throttling",
  "ThrottlingException",
];
const NOT_IMPLEMENTED = 501;

const ADDRESS_BY_HOST = "set objectStorePathStyle=false, or pass --virtual-host";
const RENEW = "renew the credentials";
const REMEDIES = new Map([
  ["AccessDenied", "the credentials need to list, get, put and delete objects"],
  ["ExpiredToken", RENEW],
  ["InvalidAccessKeyId", "check the access key; temporary credentials also need their session token"],
  ["InvalidObjectState", "restore the object from its archive class"],
  ["InvalidToken", RENEW],
  ["NoSuchBucket", "the bucket does not exist; create it, or check its name"],
  ["PathStyleDomainForbidden", ADDRESS_BY_HOST],
  ["RequestTimeTooSkewed", "set this machine's clock"],
  ["SecondLevelDomainForbidden", ADDRESS_BY_HOST],
  ["SignatureDoesNotMatch", "check the secret key, and that no proxy changes the host or the path"],
]);

/** The service's explanation, with a remedy. Other fields are left out, since they may repeat a session token. */
export function errorOf(reply: Reply): RequestError {
  const { status, headers } = reply;
  const root = rootOf(reply);
  // STS wraps its errors.
  const error = childrenOf(root, "Error").at(0) ?? root;
  const code = textAt(error, "Code");
  const explanation = [code, textAt(error, "Message")].filter(Boolean).join(": ");
  const region = textAt(error, "Region") ?? headers.get("x-amz-bucket-region");
  const isMisdirected = status < 400 || code === "AuthorizationHeaderMalformed";
  const remedy = isMisdirected
    ? directionsTo(region, textAt(error, "Endpoint"))
    : /virtual.host/i.test(explanation)
    ? ADDRESS_BY_HOST
    : REMEDIES.get(code ?? "");
  const serverTime = textAt(error, "ServerTime");
  const message = [
    `HTTP ${status}`,
    explanation && ` ${explanation.slice(0, MAX_EXPLANATION_LENGTH)}`,
    serverTime && ` The server's time is ${serverTime}.`,
    remedy && ` (${remedy})`,
  ].filter(Boolean).join("");
  const isTransient = status === 408 || status === 429 || (status >= 500 && status !== NOT_IMPLEMENTED) ||
    TRANSIENT_CODES.includes(code ?? "");
  return new RequestError(printable(message), isTransient, code);
}

function directionsTo(region: string | null, endpoint: string | undefined): string {
  if (region) return `set objectStoreRegion or --region to ${region}, and use that region's endpoint`;
  return endpoint ? `use the endpoint ${endpoint}` : "check the endpoint and the region";
}
