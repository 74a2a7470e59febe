// SPDX-License-Identifier: Apache-2.0
/** Ends waiting receives and telemetry streams whose user or rights are gone. */
import type { Need } from "../../access/access.ts";
import { coalesced } from "../../base/loop/coalesced.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import type { Backend } from "../backend.ts";
import type { GrpcCall } from "../call.ts";
import { reauthorize } from "./caller.ts";

interface Watched {
  readonly request: { typeName: string };
  needs(): readonly Need[];
  /** Must end the call. */
  onRefused(error: unknown): void;
}

export class OpenCalls {
  readonly #broker: Backend;
  readonly #calls = new Map<GrpcCall, Watched>();

  constructor(broker: Backend) {
    this.#broker = broker;
    broker.access.onChange(
      coalesced(() => eachSliced(broker.clock, [...this.#calls.keys()], (call) => this.#review(call))),
    );
  }

  /** Checks an authorized call again after every change of users or rules, until it ends. */
  watch(call: GrpcCall, watched: Watched): void {
    if (!this.#broker.access.isEnabled) return;
    this.#calls.set(call, watched);
    call.onClose(() => this.#calls.delete(call));
  }

  #review(call: GrpcCall): void {
    const watched = this.#calls.get(call);
    if (watched === undefined) return;
    try {
      reauthorize(this.#broker, call, watched.request, watched.needs);
    } catch (error) {
      watched.onRefused(error);
    }
  }
}
