// SPDX-License-Identifier: Apache-2.0
/** Gives existing subscriptions the retained messages that another master has supplied after they were made. */
import { eachSliced } from "../../base/loop/slices.ts";
import type { Broker } from "../broker_view.ts";
import type { Retained, RetainedRow } from "../messages/retained.ts";
import type { Sessions } from "./sessions.ts";

interface LateRetainedContext extends Pick<Broker, "clock"> {
  readonly retained: Retained;
  readonly sessions: Pick<Sessions, "table">;
}

export function sendLateRetained(
  { clock, sessions, retained }: LateRetainedContext,
  arrivals: WeakSet<RetainedRow>,
): Promise<unknown> {
  return eachSliced(clock, sessions.table.values(), (session) => {
    for (const subscription of session.subscriptions.values()) {
      if (subscription.share !== undefined || !subscription.getsRetained) continue;
      if (!retained.mayMatch(subscription.text)) continue;
      session.retained ??= new Map();
      const earlier = session.retained.get(subscription) ?? [];
      session.retained.set(subscription, chained(earlier, retained.arrivalsOf(subscription.text, arrivals)));
      session.outbox?.wake();
    }
  });
}

function* chained<T>(first: Iterable<T>, second: Iterable<T>): Generator<T> {
  yield* first;
  yield* second;
}
