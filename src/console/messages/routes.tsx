// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** Parts of pages and downloads. */
import { printableLines } from "../../base/text/printable.ts";
import { AllFailedError, type Cluster } from "../../admin/cluster.ts";
import { messageJson } from "../../admin/messages/message_json.ts";
import { plainBody } from "../../admin/messages/message_body.ts";
import { readAll, type Source } from "../../admin/messages/message_reading.ts";
import type { View } from "../view.ts";
import { type App, viewOf } from "../web/context.ts";
import { download, textResponse } from "../web/responses.ts";
import { MessageDetail } from "./row.tsx";
import { selectionOf, wantedMessage, wantedSources } from "./wanted.ts";

const MESSAGES = ["/messages/:topic/:broker/:queue/:offset", "/records/:broker/:position"];

export function addMessageRoutes(app: App): void {
  app.on("GET", MESSAGES.map((path) => `${path}/detail`), async (context) => {
    const view = viewOf(context);
    const found = await asking(view, (cluster) => wantedMessage(view, cluster));
    return textResponse(
      context.req.raw,
      "text/html",
      String(<MessageDetail view={view} found={found} isInRow />),
    );
  });
  app.on("GET", MESSAGES.map((path) => `${path}/body`), async (context) => {
    const view = viewOf(context);
    const [, message] = await asking(view, (cluster) => wantedMessage(view, cluster));
    return download(
      `${message.topic}-${message.queueId}-${message.queueOffset}`,
      new Uint8Array(plainBody(message) ?? message.body),
    );
  });
  app.get("/topics/:topic/export", (context) => {
    const view = viewOf(context);
    const { topic } = view.params;
    return asking(view, async (cluster) => {
      const lines = jsonLines(
        view,
        cluster,
        await wantedSources(view, cluster, topic),
        context.req.raw.signal,
      );
      const pull = async (output: ReadableStreamDefaultController) => {
        const { done, value } = await lines.next();
        if (done) output.close();
        else output.enqueue(new TextEncoder().encode(`${printableLines(JSON.stringify(value))}\n`));
      };
      return download(`${topic}.jsonl`, new ReadableStream({ pull }, { highWaterMark: 0 }));
    });
  });
}

/** Puts the brokers' reasons into the error, for responses that have no block to show them in. */
async function asking<T>(view: View, ask: (cluster: Cluster) => Promise<T>): Promise<T> {
  const cluster = view.cluster();
  return await ask(cluster).catch((error) => {
    if (!(error instanceof AllFailedError)) throw error;
    throw new Error(cluster.failures.map(({ peer, error }) => `${peer}: ${error}`).join("; "));
  });
}

/** Oldest first. If a broker fails, the last line says so. */
async function* jsonLines(view: View, cluster: Cluster, sources: readonly Source[], cancelled: AbortSignal) {
  const { filter, matches } = selectionOf(view);
  for await (const [{ name }, message] of readAll(cluster, sources, filter)) {
    if (cancelled.aborted) return;
    if (matches(message)) yield messageJson(message, name);
  }
  if (cluster.failures.length > 0) yield { failures: cluster.failures };
}
