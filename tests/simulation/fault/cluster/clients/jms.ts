// SPDX-License-Identifier: Apache-2.0
/** A producer and a consumer of a JMS queue, with rhea as their AMQP client. */
import rhea, { type Connection, type EventContext } from "rhea";
import { pick } from "../feature.ts";
import { TOPIC } from "../producers.ts";
import { running, sleep } from "../runtime/process.ts";
import { ROOT } from "../servers.ts";
import type { World } from "../world.ts";
import type { Application, Consuming } from "./application.ts";

export const AMQP_PORT = 5672;
const SILENCE_MS = 15_000;
const PREFETCH_COUNT = 4;

/** Connects to a random broker. @param onEnd called when the connection or a link has failed or closed */
function connect(world: World, onEnd: () => void): Connection {
  const process = running();
  const { ip: host } = pick(process.random, world.servers.brokersOfClients);
  const socket = process.network.connect(process, host, AMQP_PORT, false).on("close", onEnd);
  const end = () => socket.destroy();
  const opening = process.after(SILENCE_MS, end);
  const container = rhea.create_container({ id: process.name });
  for (const event of ["error", "disconnected", "connection_close", "receiver_close", "sender_close"]) {
    container.on(event, end);
  }
  return container.on("connection_open", () => opening.cancel()).connect({
    port: AMQP_PORT,
    connection_details: () => ({
      host,
      port: AMQP_PORT,
      connect: (_port: number, _host: string, _options: unknown, onReady: () => void) =>
        socket.once("connect", onReady),
    }),
    reconnect: false,
    idle_time_out: SILENCE_MS / 2,
    ...world.has("access control") && { username: "team", password: ROOT.secretKey },
  });
}

export function sendByJms(
  world: World,
  bodies: readonly string[],
  onStored: (body: string) => void,
): Promise<void> {
  return new Promise((resolve) => {
    const connection = connect(world, resolve);
    const sender = connection.open_sender(TOPIC);
    const unsettled = new Map<unknown, string>();
    sender.once("sendable", () => {
      for (const body of bodies) unsettled.set(sender.send({ body, durable: true }), body);
    });
    sender.on("accepted", ({ delivery }) => onStored(unsettled.get(delivery)!));
    sender.on("settled", ({ delivery }) => {
      unsettled.delete(delivery);
      if (unsettled.size === 0) connection.close();
    });
  });
}

/** AMQP confirms no acknowledgement. */
export function receiveByJms({ world, handle }: Application): Consuming {
  const { promise: outcome, reject } = Promise.withResolvers();
  const connection = connect(world, reject);
  const receiver = connection.open_receiver({ source: TOPIC, autoaccept: false, credit_window: 0 });
  receiver.add_credit(PREFETCH_COUNT);
  receiver.on("message", async ({ message, delivery }: EventContext) => {
    if (await handle(message!.body)) delivery!.accept();
    else delivery!.modified({ delivery_failed: true });
    receiver.add_credit(1);
  });
  const stop = () => {
    connection.close();
    return sleep(1000);
  };
  return { outcome, stop };
}
