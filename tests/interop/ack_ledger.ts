// SPDX-License-Identifier: Apache-2.0
import type { Child } from "../harness/processes/child.ts";

/** What the only consumer of a group has seen. It prints `got GROUP BODY` and `acked GROUP BODY`, in their order. */
export class AckLedger {
  deliveryCount = 0;
  readonly delivered = new Set<string>();
  readonly acknowledged = new Set<string>();
  /** Deliveries that came after a confirmed acknowledgement. */
  readonly repeated: string[] = [];

  constructor(readonly child: Child) {
    child.onLine((line) => {
      const [word, _group, body] = line.split(" ");
      if (word === "got") {
        this.deliveryCount++;
        this.delivered.add(body);
        if (this.acknowledged.has(body)) this.repeated.push(body);
      } else if (word === "acked") {
        this.acknowledged.add(body);
      }
    });
  }
}
