// SPDX-License-Identifier: Apache-2.0
/** A history, indexed for the checker's rules. */
import type { Event, EventOf, Fact } from "./history.ts";
import type { Group, Stream } from "./streams.ts";

export interface Finding {
  readonly rule: string;
  readonly text: string;
}

export class Facts {
  readonly plan: EventOf<"plan">;
  readonly #byType: Map<string, Event[]>;
  readonly #sends: Map<string, EventOf<"send">>;

  constructor(readonly events: readonly Event[]) {
    this.#byType = Map.groupBy(events, ({ type }) => type);
    [this.plan] = this.all("plan");
    this.#sends = new Map(this.all("send").map((send) => [`${send.topic} ${send.id}`, send]));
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
}
