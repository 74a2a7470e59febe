// SPDX-License-Identifier: Apache-2.0
/** A history, indexed for the checker's rules. */
import type { Event, EventOf, Fact } from "./history.ts";
import type { Group, Stream } from "./streams.ts";

export interface Finding {
  readonly rule: string;
  readonly text: string;
  /** The released build, which does not promise this, had a part in it. */
  readonly isExcused?: boolean;
}

type Period = readonly [fromMs: number, toMs: number];

const overlaps = (periods: readonly Period[], fromMs: number, toMs: number) =>
  periods.some((period) => period[0] <= toMs && fromMs <= period[1]);

export class Facts {
  readonly plan: EventOf<"plan">;
  readonly #byType: Map<string, Event[]>;
  readonly #sends: Map<string, EventOf<"send">>;
  /** When each member ran the released build. */
  readonly #released = new Map<string, Period[]>();
  readonly #releasedReigns: Period[];

  constructor(readonly events: readonly Event[]) {
    this.#byType = Map.groupBy(events, ({ type }) => type);
    [this.plan] = this.all("plan");
    this.#sends = new Map(this.all("send").map((send) => [`${send.topic} ${send.id}`, send]));
    for (const [member, starts] of Map.groupBy(this.all("started"), ({ member }) => member)) {
      const periods = starts.flatMap(({ build, atMs }, index): Period[] =>
        build === "released" ? [[atMs, starts[index + 1]?.atMs ?? Infinity]] : []
      );
      this.#released.set(member, periods);
    }
    this.#releasedReigns = this.#findReleasedReigns();
  }

  all<T extends Fact["type"]>(type: T): EventOf<T>[] {
    return (this.#byType.get(type) ?? []) as EventOf<T>[];
  }

  idsOf(type: "stored" | "cancelled", topic: string): number[] {
    return this.all(type).filter((event) => event.topic === topic).map(({ id }) => id);
  }

  sendOf({ source, topic }: Stream, id: number): EventOf<"send"> | undefined {
    return this.#sends.get(`${source ?? topic} ${id}`);
  }

  logsOf(topic: string): EventOf<"log">[] {
    return this.all("log").filter((log) => log.topic === topic);
  }

  /** The times at which each message of a topic was stored. */
  copiesOf(topic: string): Map<number, number[]> {
    const copies = Map.groupBy(this.logsOf(topic)[0]?.copies ?? [], ([id]) => id);
    return new Map([...copies].map(([id, list]) => [id, list.map(([, storedMs]) => storedMs)]));
  }

  /** In the order in which its one client noted them. */
  deliveriesTo({ name }: Group): EventOf<"got" | "acked">[] {
    return this.events.filter((event): event is EventOf<"got" | "acked"> =>
      (event.type === "got" || event.type === "acked") && event.group === name
    );
  }

  hadReleasedMaster(fromMs: number, toMs: number): boolean {
    return overlaps(this.#releasedReigns, fromMs, toMs);
  }

  hadReleasedMember(fromMs: number, toMs: number): boolean {
    return overlaps([...this.#released.values()].flat(), fromMs, toMs);
  }

  /**
   * A deposed master may go on serving until the set has settled. If epochs passed unseen, any member may have
   * been master.
   */
  #findReleasedReigns(): Period[] {
    const elections = this.all("elected");
    return elections.flatMap(({ member, epoch, sinceMs }, index) => {
      const next = elections.at(index + 1);
      const endMs = this.all("settled").find(({ atMs }) => next && atMs > next.sinceMs)?.atMs ?? Infinity;
      const masters = next && next.epoch > epoch + 1 ? [...this.#released.keys()] : [member];
      return masters.flatMap((master) => this.#released.get(master) ?? [])
        .map(([fromMs, toMs]): Period => [Math.max(fromMs, sinceMs), Math.min(toMs, endMs)])
        .filter(([fromMs, toMs]) => fromMs <= toMs);
    });
  }
}
