// SPDX-License-Identifier: Apache-2.0
/** What must hold in a controlled set at every moment. The first violation is kept for the schedule to throw. */
import { Buffer } from "node:buffer";
import type { MemberRole } from "../../../../src/broker/replication/controlled/member_role.ts";
import type { SetRecord } from "../../../../src/controller/record.ts";
import { commonEnd } from "../../../../src/broker/replication/log_shipping/controlled/epochs.ts";
import { type Machine, type Stored, TOPIC } from "./machine.ts";

export class Invariants {
  violation: string | undefined;
  record: SetRecord | undefined;
  readonly acknowledged: Stored[] = [];
  /** The latest epoch in which a master has opened. */
  begunEpoch = 0;
  readonly #machines: readonly Machine[];
  readonly #begun = new Set<number>();
  /** The bodies that consumers could read, by queue offset. */
  readonly #seen = new Map<number, string>();
  /** Saves reading the same records at every step. */
  readonly #agreed = new Map<string, number>();
  #last: Stored | undefined;

  constructor(machines: readonly Machine[]) {
    this.#machines = machines;
  }

  require(holds: unknown, violation: () => string): void {
    if (!holds) this.violation ??= violation();
  }

  onRecord(record: SetRecord): void {
    const { epoch = 0, setEpoch = 0 } = this.record ?? {};
    this.require(record.epoch >= epoch && record.setEpoch >= setEpoch, () => "epochs go back");
    this.record = record;
    this.checkElectable();
  }

  onMaster(machine: Machine, epoch: number): void {
    this.require(
      !this.#begun.has(epoch),
      () => `one master per epoch: ${machine.name} begins ${epoch} again`,
    );
    this.#begun.add(epoch);
    this.begunEpoch = Math.max(this.begunEpoch, epoch);
    const missing = this.acknowledged.find((message) => !machine.has(message));
    this.require(
      !missing,
      () => `${machine.name}, master of ${epoch}, lacks the acknowledged ${name(missing!)}`,
    );
  }

  /** @param begunEpoch as it was when the message was sent */
  onAcknowledged(message: Stored, begunEpoch: number): void {
    this.require(
      message.epoch >= begunEpoch,
      () => `two masters acknowledge: ${name(message)} was sent after epoch ${begunEpoch} began`,
    );
    this.acknowledged.push(message);
    if (message.physicalOffset >= (this.#last?.physicalOffset ?? 0)) this.#last = message;
    this.#see(message.queueOffset, message.body, "its producer");
    this.checkElectable(message);
  }

  checkElectable(message = this.#last): void {
    if (message === undefined) return;
    for (const machine of this.#machines) {
      this.require(
        !this.record?.eligible?.ids.includes(machine.id!) || !machine.isIntact || machine.has(message),
        () => `${machine.name} is eligible without the acknowledged ${name(message)}`,
      );
      this.require(
        !this.record?.inSync.includes(machine.id!) || machine.mayLackEnd || machine.has(message),
        () => `${machine.name} is electable without the acknowledged ${name(message)}`,
      );
    }
  }

  onCut(machine: Machine, offset: number): void {
    const lost = this.acknowledged.find((message) =>
      message.physicalOffset >= offset && machine.has(message)
    );
    this.require(!lost, () => `${machine.name} cuts the acknowledged ${name(lost!)}`);
  }

  /** Reads the newest message that the broker would give a consumer. */
  checkConsumer({ name, role }: Machine): void {
    if (role === undefined || role.showsUnconfirmed) return;
    const queueOffset = role.store.maxOffset(TOPIC, 0) - 1;
    if (queueOffset < role.store.minOffset(TOPIC, 0)) return;
    this.#see(queueOffset, bodyAt(role.store, queueOffset), `a consumer of ${name}`);
  }

  /** Members would not notice, since they also compare records; Apache's would keep a wrong log. */
  checkEpochs(one: MemberRole, other: MemberRole): void {
    const [ours, theirs] = [one, other].map(({ epochs, store }) => ({
      epochs: epochs.entries,
      endOffset: store.writtenOffset,
    }));
    const end = commonEnd(ours, theirs) ?? 0;
    const pair = `${one.id} ${other.id}`;
    if (this.#agreed.get(pair) === end) return;
    this.#agreed.set(pair, end);
    const at = one.store.recordBefore(end)?.physicalOffset;
    if (at === undefined || at < other.store.minPhysicalOffset) return;
    const [a, b] = [one, other].map(({ store }) => store.readWrittenRecord(at) ?? new Uint8Array());
    this.require(
      Buffer.compare(a, b) === 0,
      () => `the epochs of ${one.id} and ${other.id} agree up to ${end}, their logs don't`,
    );
  }

  #see(queueOffset: number, body: string, reader: string): void {
    const known = this.#seen.get(queueOffset) ?? body;
    this.#seen.set(queueOffset, known);
    this.require(
      known === body,
      () => `queue offset ${queueOffset} is given twice: ${reader} sees ${body.trim()} after ${known.trim()}`,
    );
  }
}

export function bodyAt(store: MemberRole["store"], queueOffset: number): string {
  const entry = store.queueEntry(TOPIC, 0, queueOffset);
  return Buffer.from((entry && store.readMessage(entry.physicalOffset))?.body ?? []).toString();
}

function name({ body, epoch, physicalOffset }: Stored): string {
  return `${body.trim()} of epoch ${epoch} at ${physicalOffset}`;
}
