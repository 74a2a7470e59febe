// SPDX-License-Identifier: Apache-2.0
/** Decides which master of the target gets a source's broker set, and whether that is a way back. */
import type { Broker } from "../admin/cluster.ts";
import { rmqCommand } from "../base/text/command_line.ts";
import type { LinkStatus } from "../protocol/bodies/mirror.ts";
import { mirrorLinks } from "../requests/mirrors.ts";
import { requireWhole, type Site } from "./site.ts";

export interface Placement {
  readonly source: Broker;
  readonly target: Broker;
  readonly generation: number;
  /** The link in this generation, if it exists. */
  readonly link: LinkStatus | undefined;
  /** The links by which the source's set was once a mirror of the target. */
  readonly earlier: readonly LinkStatus[];
  /** Apache's brokers, and older versions, are not known to refuse a send to a read-only topic. */
  readonly refusesSends: boolean;
}

/** @param sources all masters of `from` @throws Error if the set must not be mirrored now */
export async function place(
  from: Site,
  to: Site,
  source: Broker,
  sources: readonly Broker[],
): Promise<Placement> {
  const [found, inbound] = await Promise.all([to.links(from.name), mirrorLinks(source)]);
  if (found.masters.some(({ address }) => address === source.address)) {
    throw new Error(`${from.name} and ${to.name} are the same cluster`);
  }
  const placed = found.links.filter(({ link }) => link.sourceBroker === source.name);
  if (placed.length > 1) {
    throw new Error(`it is mirrored to both ${placed.map(({ master }) => master.name).join(" and ")}`);
  }
  const earlier = (inbound ?? []).filter((link) => link.source === to.name);
  const backGeneration = Math.max(0, ...earlier.map(({ generation }) => generation));
  const known = placed.at(0);
  const isCurrent = known !== undefined && known.link.generation > backGeneration;
  if (!isCurrent && earlier.some(({ isDrained }) => !isDrained)) {
    const command = rmqCommand`mirror cutover --from ${to.name} --to ${from.name}`;
    throw new Error(`${from.name} is a mirror of ${to.name}. Before mirroring back, run \`${command}\``);
  }
  // A set that does not answer may have the link.
  const target = known?.master ?? choose(requireWhole(found).masters, source, sources, earlier);
  return {
    source,
    target,
    generation: isCurrent ? known.link.generation : backGeneration + 1,
    link: isCurrent ? known.link : undefined,
    earlier,
    refusesSends: inbound !== undefined,
  };
}

/** The set that the messages came from, or one of the same name, or else the sets in turn. */
function choose(
  targets: readonly Broker[],
  source: Broker,
  sources: readonly Broker[],
  earlier: readonly LinkStatus[],
): Broker {
  const named = (wanted: string) => targets.find(({ name }) => name === wanted);
  const preferred = [...earlier.map(({ sourceBroker }) => sourceBroker), source.name].map(named).find(
    Boolean,
  );
  return preferred ?? targets[sources.findIndex(({ name }) => name === source.name) % targets.length];
}
