// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** A page is a list of blocks. Each block loads, fails and updates on its own. */
import type { Child } from "hono/jsx";
import { AllFailedError, type Cluster } from "../../admin/cluster.ts";
import { explain, type View } from "../view.ts";
import { Notice } from "./elements.tsx";

export interface Block {
  /** Rendered again after each round of the observer. */
  readonly isLive: boolean;
  /** @param cluster signs requests as the reader */
  render(cluster: Cluster): Child | Promise<Child>;
  /** Shown until the stream delivers the block, for blocks that may take seconds. */
  readonly placeholder?: Block["render"];
}

export const once = (render: Block["render"]): Block => ({ isLive: false, render });
export const live = (render: Block["render"]): Block => ({ isLive: true, render });

export interface NewRows {
  /** HTML, oldest first. */
  readonly rows: readonly string[];
  readonly skipped: number;
  /** Where a new stream continues. */
  readonly cursor: string;
}

export interface Screen {
  readonly title: string;
  readonly blocks: readonly Block[];
  /** The messages that arrived since the last call. */
  readonly newRows?: ((cluster: Cluster) => Promise<NewRows>) | undefined;
}

/** Never rejects: an error, and each broker that failed, is shown in the block's place. */
export async function renderBlock(view: View, block: Block, index: number) {
  const cluster = view.cluster();
  let content: Child;
  try {
    content = await block.render(cluster);
  } catch (error) {
    if (!(error instanceof AllFailedError)) content = <Notice level="bad">{explain(view, error)}</Notice>;
  }
  return (
    <div id={`part-${index}`} class="part">
      {content}
      <Failures cluster={cluster} />
    </div>
  );
}

/** The first failure of each server. */
export function Failures({ cluster }: { cluster: Cluster }) {
  const byPeer = [...Map.groupBy(cluster.failures, ({ peer }) => peer)];
  return (
    <>
      {byPeer.map(([peer, [failure]]) => (
        <Notice level={cluster.absences.includes(failure) ? "warn" : "bad"}>
          <b>{peer}</b> {failure.error}
        </Notice>
      ))}
    </>
  );
}

/** Takes the place of "none" while some servers have not answered. */
export function unaskedText({ t }: View, peers: readonly string[]): string {
  const names = [...new Set(peers)].join(", ");
  return t(`${names} could not be asked, and may have some.`, `无法查询 ${names}，其中可能存在结果。`);
}
