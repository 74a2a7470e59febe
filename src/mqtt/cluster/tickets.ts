// SPDX-License-Identifier: Apache-2.0
/**
 * A master connects to the MQTT port of another on behalf of a client. It first asks for a ticket, in a signed
 * request, and then presents it in a packet of the reserved type 0, before the CONNECT.
 */
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import type { Socket } from "node:net";
import { clientConnections } from "../../base/os/descriptors.ts";
import { type Connect, connector, openSocket } from "../../base/tls/connect.ts";
import { parseAddress } from "../../remoting/host_address.ts";
import type { Broker } from "../broker_view.ts";
import type { Frame } from "../wire/framer.ts";
import { protocolError } from "../wire/reasons.ts";
import type { Peer } from "./peer.ts";
import type { ForwardedClient } from "./questions.ts";

export const TICKET_PACKET = 0;
const TICKET_BYTES = 16;
const VALID_MS = 10_000;
const CONNECT_TIMEOUT_MS = 5000;
const KEEP_ALIVE_MS = 30_000;

export class Tickets {
  readonly #broker: Pick<Broker, "clock" | "settings">;
  /** The valid tickets, oldest first. */
  readonly #issued = new Map<string, { guest: ForwardedClient; endMs: number }>();
  #connect: Connect | undefined;

  constructor(broker: Pick<Broker, "clock" | "settings">) {
    this.#broker = broker;
  }

  issue(guest: ForwardedClient): string {
    this.#forgetExpired();
    const ticket = randomBytes(TICKET_BYTES).toString("hex");
    this.#issued.set(ticket, { guest, endMs: this.#broker.clock.monotonicMs() + VALID_MS });
    return ticket;
  }

  /** A ticket is good once. @throws MqttError */
  redeem({ bytes, bodyStart, end }: Frame): ForwardedClient {
    this.#forgetExpired();
    const ticket = bytes.toString("hex", bodyStart, end);
    const issued = this.#issued.get(ticket);
    if (issued === undefined) throw protocolError("the first packet is not a CONNECT");
    this.#issued.delete(ticket);
    return issued.guest;
  }

  /** Resolves with a socket on which the guest's CONNECT may follow. */
  async connectTo(owner: Peer, guest: ForwardedClient): Promise<Socket> {
    const { address, ticket } = await owner.ask("admit", { guest });
    this.#connect ??= connector(this.#broker.settings().tls.client);
    const socket = await openSocket(parseAddress(address), CONNECT_TIMEOUT_MS, this.#connect);
    clientConnections.hold(socket);
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    socket.write(Buffer.concat([Buffer.of(TICKET_PACKET, TICKET_BYTES), Buffer.from(ticket, "hex")]));
    return socket;
  }

  #forgetExpired(): void {
    const nowMs = this.#broker.clock.monotonicMs();
    for (const [ticket, { endMs }] of this.#issued) {
      if (endMs > nowMs) return;
      this.#issued.delete(ticket);
    }
  }
}
