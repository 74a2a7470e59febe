// SPDX-License-Identifier: Apache-2.0
/** One client's socket: reads its packets in order, and ends its session's connection. */
import type { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import { getLogger } from "@logtape/logtape";
import { BufferUsage } from "../base/memory/client_buffers.ts";
import { garbage } from "../base/memory/garbage.ts";
import { messageOf } from "../base/message_of.ts";
import type { Connected } from "../remoting/connected.ts";
import { mustDeferInput, resumeInputLater } from "../base/loop/bulk_input.ts";
import { formatAddress, type HostAddress } from "../remoting/connection.ts";
import { hostAddress } from "../remoting/host_address.ts";
import type { Peer } from "./cluster/peer.ts";
import type { ForwardedClient } from "./cluster/questions.ts";
import { Relay } from "./cluster/relay.ts";
import { TICKET_PACKET } from "./cluster/tickets.ts";
import { type Admission, connect, type ConnectedClient, mayBeElsewhere } from "./connecting.ts";
import { VERSION_NAMES } from "./counts.ts";
import type { InboxConnection } from "./inbox.ts";
import { NotAuthenticated } from "./rights.ts";
import type { State } from "./state.ts";
import { type PendingReply, type Reply, subscribe, unsubscribe } from "./subscribing.ts";
import { type Connect, readConnect, versionOf } from "./wire/connect.ts";
import { connackRefusal, disconnect, readDisconnect } from "./wire/control.ts";
import {
  clearDuplicateFlag,
  copyOf,
  type Frame,
  Framer,
  MAX_CONTROL_BYTES,
  PacketType,
} from "./wire/framer.ts";
import { Output } from "./wire/output.ts";
import { isRefusal, readAck, readPublish } from "./wire/publish.ts";
import { kicked, malformed, MqttError, protocolError } from "./wire/reasons.ts";
import { startsWebSocket, WebSocketStream } from "./wire/websocket.ts";

const logger = getLogger(["rmq", "mqtt"]);

const CONNECT_TIMEOUT_MS = 10_000;
/** How long a peer gets to read the last packets. */
const LINGER_MS = 2000;
/** Reading stops while a client leaves this many bytes of answers unread. */
const MAX_BACKLOG_BYTES = 1 << 20;
/** Time slice per connection. One read can hold tens of thousands of packets. */
const MAX_SERVING_MS = 2;
/** Reading the clock costs as much as serving a small packet. */
const PACKETS_PER_CLOCK_READ = 16;
/** The clock is also read after such a packet, which may hold hundreds of filters. */
const LONG_PACKET_BYTES = 2048;
const PINGRESP = 0xd0;

export interface ConnectionHost extends Admission {
  readonly state: State;
  /** Accounts for the memory of incomplete CONNECT packets. @throws MqttError if it is too much */
  holdBeforeConnect(moreBytes: number, totalBytes: number): void;
  onClosed(connection: MqttConnection): void;
}

export class MqttConnection implements InboxConnection {
  /** The client's address, also if another master relays it. */
  remote: HostAddress;
  isSecure: boolean;
  readonly connectedMs: number;
  readonly output: Output;
  /** The protocol level; 3.1.1 until the CONNECT tells. */
  version = 4;
  isOpen = true;
  readonly #host: ConnectionHost;
  readonly #socket: Socket;
  readonly #framer = new Framer();
  #webSocket: WebSocketStream | null | undefined;
  #connected: ConnectedClient | undefined;
  /** Set if another master has opened the connection. */
  #guest: ForwardedClient | undefined;
  /** Set if another master has the session. */
  #relay: Relay | undefined;
  #hasConnack = false;
  /** A CONNACK, SUBACK or UNSUBACK waits for the log, and later packets wait with it. */
  #isConfirming = false;
  /** Calls of `pause` that have not ended. */
  #pauseCount = 0;
  #isReading = false;
  /** Whether the connection waits for its next time slice. */
  #isResting = false;
  #isPaused = false;
  /** The peer has gone, but its last packets may still be unread. */
  #hasEnded = false;
  /** Some input is gone, so what follows can't be cut into packets. */
  #isDropped = false;
  #isStopping = false;
  #heardMs: number;
  #strangerBytes = 0;
  #packets: BufferUsage | undefined;

  constructor(host: ConnectionHost, socket: Socket, remote: HostAddress, isSecure: boolean) {
    this.#host = host;
    this.#socket = socket;
    this.remote = remote;
    this.isSecure = isSecure;
    this.connectedMs = host.state.clock.nowMs();
    this.output = new Output(socket, this);
    this.#heardMs = host.state.clock.monotonicMs();
    socket.on("data", (chunk: Buffer) => this.onData(chunk)).on("close", () => {
      this.#hasEnded = true;
      this.output.discard();
      this.resume();
    });
  }

  get name(): string {
    const address = formatAddress(this.remote);
    return this.#connected === undefined ? address : `${this.#connected.session.clientId} (${address})`;
  }

  /** MQTT names no library, so the protocol's version stands for it. */
  listed(): Connected {
    const session = this.#connected?.session;
    return {
      protocol: "mqtt",
      clientId: session?.clientId,
      user: session?.username,
      remote: this.remote,
      library: session && { name: "MQTT", version: VERSION_NAMES[this.version] },
      isSecure: this.isSecure,
      connectedMs: this.connectedMs,
      traffic: this.#socket,
      disconnect: () => this.close(kicked()),
    };
  }

  get closed(): boolean {
    return !this.isOpen;
  }

  get user(): string | undefined {
    return this.#connected?.rights.provenUser;
  }

  /** Whether everything that it has published is answered. */
  get isAnswered(): boolean {
    return (this.#connected?.inbox.isEmpty ?? true) && !this.output.isWithheld;
  }

  get #isStranger(): boolean {
    return this.#connected === undefined && this.#relay === undefined;
  }

  get #maxPacketBytes(): number {
    if (this.#connected !== undefined) return this.#connected.maxPacketBytes;
    return this.#isStranger ? MAX_CONTROL_BYTES : this.#host.state.settings().mqttMaxPacketBytes;
  }

  get #isStalled(): boolean {
    return this.#isConfirming || this.#pauseCount > 0 || this.#isResting || this.#isStopping ||
      (this.#connected?.inbox.isFull ?? false) || this.#relay?.hasRoom === false ||
      this.output.backlogBytes > MAX_BACKLOG_BYTES;
  }

  onData(chunk: Buffer): void {
    garbage.onTraffic(chunk.length);
    if (!this.isOpen || this.#isDropped) return;
    const { turnMs, settings } = this.#host.state;
    if (!this.#isStranger) this.#heardMs = turnMs.value;
    if (this.#webSocket === undefined) {
      this.output.isWebSocket = startsWebSocket(chunk);
      this.#webSocket = this.output.isWebSocket
        ? new WebSocketStream(this.output, settings().mqttWebSocketOrigins)
        : null;
    }
    try {
      this.#framer.push(this.#webSocket === null ? chunk : this.#webSocket.read(chunk));
    } catch (error) {
      return this.#fail(error);
    }
    this.#hasEnded ||= this.#webSocket?.hasEnded ?? false;
    if (!this.#isResting && mustDeferInput(chunk)) this.#rest();
    const wasStalled = this.#isStalled;
    this.resume();
    if (!wasStalled || !this.isOpen) return;
    this.#isPaused = true;
    this.#socket.pause();
  }

  onRoom(): void {
    this.#connected?.outbox.wake();
    this.#relay?.onRoom();
    this.resume();
  }

  pause(): () => void {
    this.#pauseCount++;
    return () => {
      this.#pauseCount--;
      this.#heardMs = this.#host.state.clock.monotonicMs();
      this.resume();
    };
  }

  resume(): void {
    if (this.#isReading || !this.isOpen) return;
    this.#isReading = true;
    try {
      this.#servePackets();
      if (this.isOpen) this.#hold(this.#framer.heldBytes);
    } catch (error) {
      this.#fail(error);
    }
    this.#isReading = false;
    if (this.#isDropped) this.#framer.clear();
    if (this.#isStalled && !(this.#hasEnded && this.output.backlogBytes > MAX_BACKLOG_BYTES)) return;
    if (this.#hasEnded) this.close();
    else if (this.#isPaused) this.#resumeSocket();
  }

  #servePackets(): void {
    let endMs: number | undefined;
    for (let count = 1; this.isOpen && !this.#isStalled; count++) {
      if (!this.#framer.next(this.#maxPacketBytes)) return;
      // A client that completes a packet does not count as holding its buffer since earlier.
      if (count === 1) this.#packets?.set(0);
      const isLong = this.#framer.end - this.#framer.start > LONG_PACKET_BYTES;
      if (this.#connected !== undefined) this.#onPacket(this.#connected);
      else if (this.#relay !== undefined) this.#relay.send(this.#framer);
      else this.#onConnect();
      if (count % PACKETS_PER_CLOCK_READ !== 0 && !isLong) continue;
      const nowMs = this.#host.state.clock.monotonicMs();
      endMs ??= nowMs + MAX_SERVING_MS;
      if (nowMs >= endMs) this.#rest();
    }
  }

  #rest(): void {
    this.#isResting = true;
    resumeInputLater(() => {
      this.#isResting = false;
      this.resume();
    });
  }

  #resumeSocket(): void {
    this.#isPaused = false;
    this.#heardMs = this.#host.state.clock.monotonicMs();
    this.#socket.resume();
  }

  dropInput(): void {
    this.#isDropped = true;
    if (!this.#isReading) this.#framer.clear();
  }

  #hold(bytes: number): void {
    if (bytes > 0) this.#packets ??= new BufferUsage("requests", this.#socket, this);
    this.#packets?.set(bytes);
    // A CONNECT that waits for its time slice may be complete.
    const strangerBytes = this.#isStranger && !this.#isResting ? bytes : 0;
    const moreBytes = strangerBytes - this.#strangerBytes;
    this.#strangerBytes = strangerBytes;
    if (moreBytes !== 0) this.#host.holdBeforeConnect(moreBytes, bytes);
  }

  #onConnect(): void {
    const framer = this.#framer;
    const { state } = this.#host;
    if (framer.bytes[framer.start] === TICKET_PACKET && this.#guest === undefined) {
      this.#guest = state.tickets.redeem(framer);
      this.remote = hostAddress(this.#guest.host, this.#guest.port);
      this.isSecure &&= this.#guest.isSecure;
      return;
    }
    if (framer.bytes[framer.start] !== PacketType.CONNECT << 4) {
      throw protocolError("the first packet is not a CONNECT");
    }
    this.version = versionOf(framer);
    const given = readConnect(framer, this.version);
    if (this.#guest?.member === undefined && mayBeElsewhere(state, this, given)) {
      this.#pauseFor(this.#findSession(copyOf(framer)));
    } else this.#open(given);
  }

  /** Later packets wait for `work`. */
  #pauseFor(work: Promise<unknown>): void {
    void work.catch((error) => this.#fail(error)).finally(this.pause());
  }

  async #findSession(packet: Frame): Promise<void> {
    const { owners, provisionalSessions, tickets } = this.#host.state;
    const given = readConnect(packet, this.version);
    let owner: Peer | undefined;
    await owners.find(`session ${given.clientId}`, (found) => {
      ({ owner } = found);
      // A master that was frozen finds the CONNECTs of clients that have given up, and may be elsewhere by now.
      if (this.#hasEnded && !this.#framer.hasMore) this.close();
      if (owner !== undefined || !this.isOpen || this.#isStopping) return;
      if (found.awaited !== undefined && !given.isCleanStart) {
        const problem = `${found.awaited.name} may have its session, and is absent (mqttMasterWaitSeconds)`;
        return this.#turnAway(problem);
      }
      this.#open(given);
      if (this.#connected !== undefined && !given.isCleanStart) {
        provisionalSessions.begin(given.clientId, found.absent ?? []);
      }
    });
    if (owner === undefined || !this.isOpen) return;
    const { remote: { host, port }, isSecure } = this;
    try {
      const socket = await tickets.connectTo(owner, { host, port, isSecure });
      if (!this.isOpen) return void socket.destroy();
      this.#relay = new Relay(this, socket);
      this.#relay.send(packet);
    } catch (error) {
      this.#turnAway(`${owner.name} has its session, and can't be reached: ${messageOf(error)}`);
    }
  }

  /** Closes without a CONNACK, because several clients don't try again after a refusal. */
  #turnAway(problem: string): void {
    const error = new MqttError("server_unavailable", problem);
    this.#host.state.counts.refuse(`closed the connection of ${this.name}`, error);
    this.close();
  }

  #open(given: Connect): void {
    const { state } = this.#host;
    const obstacle = state.departures.obstacleFor(given.clientId);
    if (obstacle !== undefined) return this.#turnAway(obstacle);
    const { connected, reply } = connect(state, this.#host, this, given, this.#guest?.member);
    this.#connected = connected;
    this.#heardMs = state.clock.monotonicMs();
    state.counts.connections[this.version]++;
    state.quotas.hold(this.user, "connections", 1);
    this.#reply(connected, reply);
    // The quota delays a CONNECT too, or a client that connects for each message would never wait.
    const meter = state.quotas.meter("send", this.user, "");
    const waitMs = meter?.waitMs ?? 0;
    if (waitMs > 0) state.quotas.delay(meter!, waitMs, this.pause(), this);
  }

  #onPacket(connected: ConnectedClient): void {
    const framer = this.#framer;
    if (this.version === 3) clearDuplicateFlag(framer);
    const first = framer.bytes[framer.start];
    switch (first >> 4) {
      case PacketType.PUBLISH:
        return connected.inbox.onPublish(readPublish(framer, this.version));
      case PacketType.PUBACK:
        return connected.outbox.onPuback(readAck(framer, this.version));
      case PacketType.PUBREC:
        return connected.outbox.onPubrec(readAck(framer, this.version), isRefusal(framer));
      case PacketType.PUBCOMP:
        return connected.outbox.onPubcomp(readAck(framer, this.version));
      case PacketType.PUBREL:
        return connected.inbox.onPubrel(readAck(framer, this.version));
      case PacketType.SUBSCRIBE:
        return this.#onSubscribe(connected);
      case PacketType.UNSUBSCRIBE:
        return this.#reply(connected, unsubscribe(connected, framer));
      case PacketType.PINGREQ: {
        if ((first & 15) !== 0 || framer.end > framer.bodyStart) {
          throw malformed("a PINGREQ has flags or a body");
        }
        const at = this.output.reserve(2);
        return void this.output.buffer.writeUInt16BE(PINGRESP << 8, at);
      }
      case PacketType.DISCONNECT:
        return this.#onDisconnect(connected);
      default:
        throw protocolError(`a packet of type ${first >> 4} is not expected`);
    }
  }

  /** A subscription gets the retained messages that any master has acknowledged before it, and no other old one. */
  #onSubscribe(connected: ConnectedClient): void {
    const { peers } = connected.state;
    if (peers.isAlone) return this.#reply(connected, subscribe(connected, this.#framer));
    const packet = copyOf(this.#framer);
    this.#pauseFor(
      peers.catchUpWithRetained().then(() => {
        if (this.isOpen && !this.#isStopping) this.#reply(connected, subscribe(connected, packet));
      }),
    );
  }

  #onDisconnect({ state, session }: ConnectedClient): void {
    const { keepsWill, sessionExpirySeconds } = readDisconnect(this.#framer, this.version);
    if (sessionExpirySeconds !== undefined) {
      if (sessionExpirySeconds > 0 && !session.isKept) {
        throw protocolError("a session without expiry can't get one");
      }
      state.sessions.setExpiry(
        session,
        Math.min(sessionExpirySeconds, state.settings().mqttMaxSessionExpirySeconds),
      );
    }
    if (!keepsWill) session.will = undefined;
    this.close();
  }

  #reply(connected: ConnectedClient, reply: Reply | PendingReply): void {
    const { outbox } = connected;
    if ("joined" in reply) {
      outbox.hold();
      return this.#pauseFor(reply.joined.then((joined) => this.#reply(connected, joined)));
    }
    const { packet, needsConfirmation } = reply;
    if (needsConfirmation) return this.#replyWhenDurable(packet);
    if (!this.isOpen) return;
    this.#isConfirming = false;
    this.#hasConnack = true;
    this.output.write(packet);
    outbox.release();
    this.resume();
  }

  #replyWhenDurable(packet: Buffer): void {
    const connected = this.#connected!;
    this.#isConfirming = true;
    connected.outbox.hold();
    const isOpen = () => this.isOpen;
    connected.state.confirmations.add({
      get isWanted() {
        return isOpen();
      },
      confirm: () => this.#reply(connected, { packet, needsConfirmation: false }),
      fail: (error) =>
        this.close(new MqttError("server_busy", `the session can't be saved: ${messageOf(error)}`)),
    });
  }

  /** Called every second. */
  checkTime(nowMs: number): void {
    if (this.#pauseCount > 0 && !this.#hasEnded) return;
    const silentMs = nowMs - this.#heardMs;
    const keepAliveSeconds = this.#connected?.session.keepAliveSeconds;
    if (this.#hasEnded) {
      if (silentMs > CONNECT_TIMEOUT_MS) this.close();
    } else if (keepAliveSeconds === undefined) {
      if (this.#isStranger && silentMs > CONNECT_TIMEOUT_MS) {
        this.close(new MqttError("keep_alive_timeout", "it sent no CONNECT in time"));
      }
    } else if (keepAliveSeconds > 0 && silentMs > keepAliveSeconds * 1500) {
      const cause = this.#isStalled
        ? "it waits for the disk or a slave, or does not read"
        : "it sent nothing";
      this.close(
        new MqttError("keep_alive_timeout", `its keep-alive of ${keepAliveSeconds} s has passed: ${cause}`),
      );
    }
  }

  /** Reads no more packets, and sends no more messages. Answers are still sent. */
  stop(): void {
    this.#isStopping = true;
    this.#connected?.outbox.hold();
  }

  /** The user has lost the right to connect, and with it the right to publish the will. */
  revoke({ reason, message }: MqttError): void {
    if (this.isOpen && this.#connected !== undefined) this.#connected.session.will = undefined;
    this.close(new MqttError(reason === "server_unavailable" ? reason : "not_authorized", message));
  }

  #fail(error: unknown): void {
    if (error instanceof NotAuthenticated && this.#connected !== undefined) return this.revoke(error);
    if (!(error instanceof MqttError)) logger.error("an MQTT connection failed: {error}", { error });
    this.close(error instanceof MqttError ? error : new MqttError("unspecified", messageOf(error)));
  }

  /** @param error why the broker closes it; undefined if the client has */
  close(error?: MqttError): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    const { counts, sessions, clock, quotas } = this.#host.state;
    const isStopping = error?.reason === "shutting_down";
    this.output.dropWithheld();
    if (error !== undefined) {
      if (!isStopping) counts.refuse(`closed the connection of ${this.name}`, error);
      this.#sendReason(error);
    }
    this.output.flush();
    this.#webSocket?.close();
    this.#framer.clear();
    this.#hold(0);
    this.#host.onClosed(this);
    this.output.close(clock, LINGER_MS);
    this.#relay?.close(clock);
    if (this.#connected === undefined) return;
    counts.connections[this.version]--;
    quotas.hold(this.user, "connections", -1);
    // A client that never got its CONNACK has no will.
    if (!this.#hasConnack) this.#connected.session.will = undefined;
    sessions.detach(this.#connected.session, isStopping);
  }

  #sendReason({ reason }: MqttError): void {
    // A relay may be in the middle of a packet.
    if (this.#webSocket?.isOpen === false || this.#relay !== undefined) return;
    const packet = !this.#hasConnack
      ? connackRefusal(this.version, reason)
      : this.version === 5
      ? disconnect(reason)
      : undefined;
    if (packet !== undefined) this.output.write(packet);
  }
}
