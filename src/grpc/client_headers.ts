// SPDX-License-Identifier: Apache-2.0
/** What the headers of a call say about its client. */
import type { RequestHead } from "./http2/request_head.ts";
import type { Library } from "../protocol/bodies/connected_clients.ts";
import { namedLibrary } from "../remoting/connected.ts";

/** The Node.js client calls its language HTTP. */
export function languageIn(head: RequestHead): string | undefined {
  const language = head.get("x-mq-language");
  return language === "HTTP" ? "NODE_JS" : language;
}

export function libraryIn(head: RequestHead): Library | undefined {
  const name = languageIn(head);
  return name === undefined ? undefined : namedLibrary(name, head.get("x-mq-client-version"));
}

/** From `MQv2-HMAC-SHA1 Credential=user[/region/service], SignedHeaders=x-mq-date-time, Signature=hex`. */
export function usernameIn(head: RequestHead): string | undefined {
  return /Credential=([^/,]+)/.exec(head.get("authorization") ?? "")?.[1];
}
