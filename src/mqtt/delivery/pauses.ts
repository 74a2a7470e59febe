// SPDX-License-Identifier: Apache-2.0
/** The sessions and shares that `rmq group pause` has paused. Their messages wait as if they were unreadable. */
import { mqttNameOf } from "../../protocol/mqtt_groups.ts";
import type { Broker } from "../broker_view.ts";

export class PausedReaders {
  readonly #groups: Broker["groupTable"];
  #names = new Set<string | undefined>();
  #version: object | undefined;

  constructor(groups: Broker["groupTable"]) {
    this.#groups = groups;
  }

  /** Called for every delivery. @param name a client id or a share name */
  has(name: string): boolean {
    if (this.#version !== this.#groups.dataVersion) this.#refresh();
    return this.#names.size > 0 && this.#names.has(name);
  }

  #refresh(): void {
    const { dataVersion, groups } = this.#groups.table;
    this.#version = dataVersion;
    this.#names = new Set(
      groups.values().filter(({ consumeEnable }) => !consumeEnable).map(({ groupName }) =>
        mqttNameOf(groupName)
      ),
    );
  }
}
