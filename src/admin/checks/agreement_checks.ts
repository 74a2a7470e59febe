// SPDX-License-Identifier: Apache-2.0
/** Finds settings and group definitions that differ between brokers that should agree. */
import { printable } from "../../base/text/printable.ts";
import { agreedDefinition } from "../../protocol/bodies/broker_health.ts";
import type { GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import { isSystemGroup } from "../../protocol/topic_name.ts";
import type { BrokerReport } from "../brokers/broker_reports.ts";
import { type Answers, type Broker, memberName } from "../cluster.ts";
import { type ClusterFinding, clusterFinding } from "./cluster_findings.ts";

type Values = readonly (readonly [Broker, ReadonlyMap<string, string> | undefined])[];

export function* agreementChecks(reports: readonly BrokerReport[]): Generator<ClusterFinding> {
  for (const some of Map.groupBy(reports, ({ broker }) => broker.cluster).values()) {
    for (
      const [key, values] of differences(some.map(({ broker, health }) => [broker, health?.clusterSettings]))
    ) {
      yield clusterFinding("settingDiffers", { key, values });
    }
  }
  for (const some of Map.groupBy(reports, ({ broker }) => broker.name).values()) {
    for (
      const [key, values] of differences(some.map(({ broker, health }) => [broker, health?.setSettings]))
    ) {
      yield clusterFinding("settingDiffers", { key, values });
    }
  }
}

/** A group need not exist on every master. */
export function* definitionChecks(
  tables: Answers<Broker, ReadonlyMap<string, GroupConfig>>,
): Generator<ClusterFinding> {
  for (const some of Map.groupBy(tables, ([{ cluster }]) => cluster).values()) {
    for (const group of new Set(some.flatMap(([, table]) => [...table.keys()]))) {
      if (isSystemGroup(group)) continue;
      const attributeNames = some.flatMap(([, table]) => [...table.get(group)?.attributes.keys() ?? []]);
      const definitions = some.map(([broker, table]) => {
        const config = table.get(group);
        const attributes = attributeNames.map((name) =>
          [name, config?.attributes.get(name) ?? "unset"] as const
        );
        return [broker, config && new Map([...attributes, ...agreedDefinition(config)])] as const;
      });
      const values = Array.from(differences(definitions), ([key, text]) => `${key} ${text}`).join("; ");
      if (values !== "") yield clusterFinding("groupDefinitionsDiffer", { group: printable(group), values });
    }
  }
}

/** For each key with several values, a text like `16 (broker-a), 3 (broker-b,broker-c)`. */
function* differences(values: Values): Generator<[key: string, text: string]> {
  for (const key of new Set(values.flatMap(([, table]) => [...table?.keys() ?? []]))) {
    const byValue = Map.groupBy(
      values.filter(([, table]) => table?.has(key)),
      ([, table]) => table!.get(key),
    );
    if (byValue.size <= 1) continue;
    const texts = [...byValue].map(([value, some]) =>
      `${value} (${some.map(([one]) => memberName(one)).join(",")})`
    );
    yield [key, printable(texts.join(", "))];
  }
}
