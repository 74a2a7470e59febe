// SPDX-License-Identifier: Apache-2.0
import rhea, { type EventContext } from "rhea";
import { PROBE_TOPIC } from "../../../protocol/topic_name.ts";
import { socketTo, type Target } from "./target.ts";

/** Receives as a subscriber of a JMS topic, for which brokers store nothing. */
export async function probe(target: Target): Promise<number> {
  const { host, port, token, cluster } = target;
  const { credentials } = cluster.producerOptions;
  const socket = await socketTo(target);
  const container = rhea.create_container();
  const connection = container.connect({
    host,
    port,
    reconnect: false,
    ...credentials && { username: credentials.accessKey, password: credentials.secretKey },
    connection_details: () => ({
      host,
      port,
      connect(_port: number, _host: string, _options: unknown, onConnected: () => void) {
        queueMicrotask(onConnected);
        return socket;
      },
    }),
  });
  return await new Promise((resolve, reject) => {
    const terminus = { address: PROBE_TOPIC, capabilities: ["topic"] };
    const awaited = new Set(["accepted", "received"]);
    let startMs = 0;
    const note = (event: string) => {
      awaited.delete(event);
      if (awaited.size > 0) return;
      resolve(performance.now() - startMs);
      connection.close();
    };
    const fail = (error: { description?: string; message?: string } | undefined) =>
      reject(new Error(error?.description ?? error?.message ?? "the connection closed"));
    socket.on("close", () => fail(undefined));
    container.on("error", fail);
    for (const event of ["connection_error", "disconnected"]) {
      container.on(event, ({ error }: EventContext) => fail(error));
    }
    container.on("rejected", ({ delivery }: EventContext) => fail(delivery?.remote_state?.error));
    container.on("accepted", () => note("accepted"));
    container.on("message", ({ message }: EventContext) => {
      if (message?.body === token) note("received");
    });
    container.once("receiver_open", () => connection.open_sender({ target: terminus }));
    container.once("sendable", ({ sender }: EventContext) => {
      startMs = performance.now();
      sender?.send({ body: token, durable: true });
    });
    connection.open_receiver({ source: terminus });
  });
}
