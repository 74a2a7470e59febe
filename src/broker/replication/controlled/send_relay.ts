// SPDX-License-Identifier: Apache-2.0
/**
 * Carries remoting sends across a change of master. The Java client repeats a failed send at once and at the same
 * address, a send to a chosen queue not at all, and learns the new address only at its next poll of the routes.
 * So sends wait while no master can take them, and the former master forwards them to its successor.
 *
 * A send is never repeated here, and only the master that stores it acknowledges it.
 * [RMQ DefaultMQProducerImpl.sendDefaultImpl, MQClientInstance.startScheduledTask]
 */
import type { LentRequests } from "../../../access/lending.ts";
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import { messageOf } from "../../../base/message_of.ts";
import { onBehalfOf, QUOTA_USER_FIELD } from "../../../protocol/bodies/quotas.ts";
import { MASTER_WAIT_MS } from "../../../protocol/client_timing.ts";
import { FORWARDED_FIELD, HAND_OVER_FIELD } from "../../../protocol/headers/member.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import type { Response } from "../../../remoting/command.ts";
import type { Dispatch } from "../../../remoting/dispatch.ts";
import { ConnectError } from "../../../remoting/errors.ts";
import type { Request } from "../../../remoting/request.ts";
import { withoutCredentials } from "../../../remoting/signature.ts";
import type { MessageStore } from "../../../store/message_store.ts";

const MAX_HELD_BYTES = 64 << 20;
/** What a held request takes besides its body and fields. */
const REQUEST_OVERHEAD_BYTES = 2048;
/** How long a master stops storing for an announced election, which may never come. */
const LEAVING_MS = 2000;
/** How long after a role change sends wait for the set to settle. Later they fail at once, and go to other sets. */
const SETTLING_MS = 5000;
/** Four polls of a client with default settings. */
const FORWARDING_MS = 120_000;
const FORWARD_TIMEOUT_MS = 10_000;
const LOOK_MS = 10;

export const RELAYED_CODES: ReadonlySet<number> = new Set([
  RequestCode.SEND_MESSAGE,
  RequestCode.SEND_MESSAGE_V2,
  RequestCode.SEND_BATCH_MESSAGE,
  RequestCode.END_TRANSACTION,
]);

export function isRelayed(request: Request): boolean {
  return RELAYED_CODES.has(request.code);
}

/** Both are undefined between two openings. */
export interface RelayPort {
  readonly serving: Dispatch | undefined;
  readonly forwarding: Dispatch | undefined;
}

/** Whether enough slaves are in sync for the master to accept sends. */
type MasterState = { readonly hasEnough: boolean };
type Log = Pick<MessageStore, "minPhysicalOffset" | "dispatchedOffset">;

export interface SendRelayOptions {
  readonly clock: Clock;
  readonly client: LentRequests;
  /** The latest that the controller has stated. */
  readonly epoch: () => number;
  /** The address of the master, if that is another member. */
  readonly otherMaster: () => string | undefined;
  /** Another member takes this one for the master, so the controller may have news. */
  readonly onHint: () => void;
}

interface Held {
  readonly request: Request;
  readonly port: RelayPort;
  readonly endMs: number;
  readonly byteCount: number;
}

export class SendRelay {
  readonly #options: SendRelayOptions;
  #masterState: MasterState | undefined;
  #log: Log | undefined;
  #phase: "steady" | "leaving" | "closing" | "settling" = "closing";
  #phaseEndMs = Infinity;
  #steppedDownMs: number | undefined;
  /** The held sends in the order of their arrival. */
  #held: Held[] = [];
  #heldBytes = 0;
  #timer: Timer | undefined;

  constructor(options: SendRelayOptions) {
    this.#options = options;
  }

  /** Whether a send may go straight to the store. */
  get isIdle(): boolean {
    return this.#held.length === 0 && this.#isSteady();
  }

  /** How long ago this process last stepped down as master; undefined if it never has. */
  get steppedDownAgoMs(): number | undefined {
    const { clock } = this.#options;
    return this.#steppedDownMs === undefined
      ? undefined
      : Math.floor(clock.monotonicMs() - this.#steppedDownMs);
  }

  /** The master has asked for an election, and holds new sends until then. */
  onLeaving(): void {
    this.#enter("leaving", LEAVING_MS);
  }

  /** The broker is about to reopen. */
  onClosing(): void {
    if (this.#masterState !== undefined) this.#steppedDownMs = this.#options.clock.monotonicMs();
    this.#masterState = undefined;
    this.#enter("closing", Infinity);
  }

  /** @param masterState undefined for a slave */
  onRole(masterState: MasterState | undefined, log: Log): void {
    this.#log = log;
    this.#masterState = masterState;
    this.#enter("settling", SETTLING_MS);
  }

  /** The copy has the same guard, so this member checks the producer's rights before it signs for it. */
  forwardingCopyOf(dispatch: Dispatch): Dispatch {
    const copy = dispatch.without();
    copy.override(Array.from(RELAYED_CODES, (code) => [code, (request) => this.#forward(request)]));
    return copy;
  }

  handle(request: Request, port: RelayPort): void {
    const wouldOvertake = this.#held.length > 0 && isRelayed(request);
    if (wouldOvertake || this.#mustWait(request, port, this.#isSteady())) this.#hold(request, port);
    else this.#pass(request, port);
  }

  refuseHeld(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#heldBytes = 0;
    for (const { request } of this.#held.splice(0)) refuse(request);
  }

  #enter(phase: "leaving" | "closing" | "settling", durationMs: number): void {
    this.#phase = phase;
    this.#phaseEndMs = this.#options.clock.monotonicMs() + durationMs;
  }

  #isSteady(): boolean {
    if (this.#phase === "steady") return true;
    const hasSettled = this.#phase === "settling" &&
      (this.#masterState?.hasEnough ?? (!this.#isFormerMaster || this.#options.otherMaster() !== undefined));
    if (!hasSettled && this.#options.clock.monotonicMs() < this.#phaseEndMs) return false;
    this.#phase = "steady";
    return true;
  }

  get #isFormerMaster(): boolean {
    return this.#masterState === undefined && (this.steppedDownAgoMs ?? Infinity) < FORWARDING_MS;
  }

  #mustWait(request: Request, { serving }: RelayPort, isSteady: boolean): boolean {
    if (serving === undefined) return true;
    if (!isRelayed(request)) return false;
    if (!isSteady) return true;
    if (this.#masterState !== undefined) return false;
    // A forwarded send can arrive before its receiver knows that it is elected.
    return this.#isFormerMaster ? !this.#mayForward(request) : forwardedEpochOf(request) >= 0;
  }

  #mayForward(request: Request): boolean {
    if (!isRelayed(request) || forwardedEpochOf(request) >= this.#options.epoch()) return false;
    if (request.code !== RequestCode.END_TRANSACTION) return true;
    // Access control reads the topic from the half message, so this member must have copied that.
    const offset = Number(request.fields?.commitLogOffset);
    return offset >= this.#log!.minPhysicalOffset && offset < this.#log!.dispatchedOffset;
  }

  #pass(request: Request, { serving, forwarding }: RelayPort): void {
    if (serving === undefined) return refuse(request);
    const dispatch = this.#isFormerMaster && this.#mayForward(request) ? forwarding! : serving;
    dispatch.handle(request);
    // The handover waits for the sends in flight, so the election then cuts none off.
    const isHandOver = request.code === RequestCode.EXCHANGE_BROKER_HA_INFO &&
      request.fields?.[HAND_OVER_FIELD] !== undefined;
    if (isHandOver && request.isAdmitted && this.#masterState !== undefined) this.onLeaving();
  }

  #hold(request: Request, port: RelayPort): void {
    const { clock, onHint } = this.#options;
    const isForwarded = forwardedEpochOf(request) >= 0;
    // A stranger could otherwise use up the room at any time.
    if (isForwarded && port.serving?.screen(request) === false) return;
    const byteCount = byteCountOf(request);
    if (this.#heldBytes + byteCount > MAX_HELD_BYTES) {
      return request.respond(unavailable(`${CHANGING}, and too many bytes are waiting for that`));
    }
    if (this.#held.length === 0 && isForwarded) onHint();
    this.#held.push({ request, port, byteCount, endMs: clock.monotonicMs() + MASTER_WAIT_MS });
    this.#heldBytes += byteCount;
    this.#timer ??= clock.after(LOOK_MS, () => this.#release());
  }

  #release(): void {
    const { clock } = this.#options;
    const nowMs = clock.monotonicMs();
    const isSteady = this.#isSteady();
    for (const held of this.#held.splice(0)) {
      const { request, port } = held;
      if (nowMs < held.endMs && this.#mustWait(request, port, isSteady)) {
        this.#held.push(held);
        continue;
      }
      this.#heldBytes -= held.byteCount;
      // The client has given up, and may have sent this message again, and later ones.
      if (request.connection.closed && !request.isOneway) request.release();
      else this.#pass(request, port);
    }
    this.#timer = this.#held.length === 0 ? undefined : clock.after(LOOK_MS, () => this.#release());
  }

  async #forward(request: Request): Promise<Response> {
    const { client, epoch, otherMaster } = this.#options;
    const address = otherMaster();
    if (address === undefined) return unavailable("this broker is a slave, and its set has no master");
    // The master believes this member, so the producer must not name a user itself.
    const { [QUOTA_USER_FIELD]: _, ...given } = withoutCredentials(request.fields);
    const outgoing = {
      code: request.code,
      fields: onBehalfOf(request.user, { ...given, [FORWARDED_FIELD]: String(epoch()) }),
      body: request.body ?? undefined,
    };
    try {
      const { code, remark, fields } = await client.request(address, outgoing, FORWARD_TIMEOUT_MS);
      return { code, ...remark !== null && { remark }, ...fields !== null && { fields } };
    } catch (error) {
      const remark = `this broker is a slave, and can't forward to its master: ${messageOf(error)}`;
      if (error instanceof ConnectError) return unavailable(remark);
      return { code: ResponseCode.SYSTEM_ERROR, remark: `the message may or may not be stored: ${remark}` };
    }
  }
}

const CHANGING = "this broker is changing its role";

/** To all but producers, a broker between two openings is one that is down. */
function refuse(request: Request): void {
  if (!isRelayed(request)) request.connection.close();
  request.respond(unavailable(CHANGING));
}

function unavailable(remark: string): Response {
  return { code: ResponseCode.SERVICE_NOT_AVAILABLE, remark };
}

/** -1 for a request that comes from a client. */
function forwardedEpochOf({ fields }: Request): number {
  return Number(fields?.[FORWARDED_FIELD] ?? -1);
}

function byteCountOf({ fields, body }: Request): number {
  const texts = Object.entries(fields ?? {}).flat();
  return texts.reduce((sum, text) => sum + (text?.length ?? 0), REQUEST_OVERHEAD_BYTES + (body?.length ?? 0));
}
