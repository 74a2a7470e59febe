// SPDX-License-Identifier: Apache-2.0
/** Tells the operator which changes a recovery of the catalog loses, or has lost. */
import { messageOf } from "../../base/message_of.ts";
import { printable } from "../../base/text/printable.ts";
import type { LostChanges } from "../../protocol/bodies/catalog.ts";
import { compareCatalog } from "../../requests/catalog.ts";
import { memberName } from "../cluster.ts";
import type { CatalogServer } from "./adoption.ts";

const ADVICE = "Repeat each change that should hold, above all the deletion of a user or rule.";

/** Warns of what the servers' copies have, unlike that of `source`. A failed comparison must not block a recovery. */
export async function comingLosses(
  servers: readonly CatalogServer[],
  source: CatalogServer,
): Promise<string[]> {
  const kept = source.status?.stamp;
  const others = servers.filter(({ status }) => {
    const stamp = status?.stamp;
    return stamp !== undefined && (stamp.term !== kept?.term || stamp.counter > kept.counter);
  });
  const failures: string[] = [];
  const losses = await Promise.all(
    others.map((server) =>
      compareCatalog(server, source.address).then((lost): Loss[] => [[server, lost]], (error) => {
        const reason = `${memberName(server)} may have changes that ${source.name} lacks: ${
          messageOf(error)
        }`;
        failures.push(printable(reason));
        return [];
      })
    ),
  );
  return [...failures, ...textsOf(losses.flat(), (names) => `the recovery loses these changes on ${names}`)];
}

/** Warns of what the servers that missed a recovery have given up since. */
export function pastLosses(servers: readonly CatalogServer[]): string[] {
  const losses = servers.flatMap((server): Loss[] =>
    server.status?.lost ? [[server, server.status.lost]] : []
  );
  return textsOf(losses, (names) => `${names} missed a recovery of the catalog, which lost these changes`);
}

type Loss = readonly [CatalogServer, LostChanges];

/** Servers with equal changes share one text. */
function textsOf(losses: readonly Loss[], headOf: (names: string) => string): string[] {
  const byLines = Map.groupBy(losses.filter(([, { count }]) => count > 0), ([, { count, changes }]) => {
    const unlisted = count > changes.length ? [`(${count - changes.length} not shown)`] : [];
    return [...changes, ...unlisted].map((text) => `  ${printable(text)}\n`).join("");
  });
  return Array.from(byLines, ([lines, some]) => {
    const names = printable(some.map(([server]) => memberName(server)).join(", "));
    return `${headOf(names)}:\n${lines}${ADVICE}`;
  });
}
