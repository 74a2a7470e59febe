// SPDX-License-Identifier: Apache-2.0
/** The catalog's rows of topics and groups, as keyed texts, and how two servers find those in which they differ. */
import { decodeSums, encodeSums } from "../access/users/copy_parts.ts";
import { FAN_OUT, SumTree } from "../base/collections/sum_tree.ts";

export interface Row {
  readonly key: string;
  readonly text: string;
}

/** The new text of each row; undefined for one that has ended. */
export type RowChanges = ReadonlyMap<string, string | undefined>;

export class RowTree extends SumTree<Row> {
  constructor() {
    super(({ key }) => key, ({ key, text }) => `${key} ${text}`);
  }
}

export interface Rows {
  readonly tree: RowTree;
  /** Durable on return. @throws ResponseError if the write fails */
  change(changes: RowChanges): void;
}

/** Asks for the sums of all branches, for those of the leaves of some branches, or for the rows of some leaves. */
export interface RowsPart {
  readonly level: "branches" | "leaves" | "rows";
  readonly ids: readonly number[];
}

export interface RowsAnswer {
  readonly sums?: string;
  readonly rows?: readonly Row[];
}

const BRANCHES_PER_REQUEST = 16;
const LEAVES_PER_REQUEST = 1024;

export function partOfRows(tree: RowTree, { level, ids }: RowsPart): RowsAnswer {
  if (level === "branches") return { sums: encodeSums([tree.branchSums]) };
  if (level === "rows") return { rows: ids.slice(0, LEAVES_PER_REQUEST).flatMap((id) => tree.leaf(id)) };
  const branches = ids.slice(0, BRANCHES_PER_REQUEST);
  return { sums: encodeSums(branches.map((id) => tree.leafSums.subarray(id * FAN_OUT, (id + 1) * FAN_OUT))) };
}

/** What makes `own` equal to the source. One changed row takes three requests, however many there are. */
export async function fetchRowChanges(
  own: RowTree,
  ask: (part: RowsPart) => Promise<RowsAnswer>,
): Promise<RowChanges> {
  const branches = decodeSums((await ask({ level: "branches", ids: [] })).sums, FAN_OUT)
    .flatMap((sum, id) => sum === own.branchSums[id] ? [] : [id]);
  const leaves: number[] = [];
  while (branches.length > 0) {
    const ids = branches.splice(0, BRANCHES_PER_REQUEST);
    decodeSums((await ask({ level: "leaves", ids })).sums, ids.length * FAN_OUT).forEach((sum, at) => {
      const id = ids[Math.floor(at / FAN_OUT)] * FAN_OUT + at % FAN_OUT;
      if (sum !== own.leafSums[id]) leaves.push(id);
    });
  }
  const changes = new Map<string, string | undefined>();
  while (leaves.length > 0) {
    const ids = leaves.splice(0, LEAVES_PER_REQUEST);
    const { rows = [] } = await ask({ level: "rows", ids });
    for (const { key } of ids.flatMap((id) => own.leaf(id))) changes.set(key, undefined);
    for (const { key, text } of rows) {
      if (own.get(key)?.text === text) changes.delete(key);
      else changes.set(key, text);
    }
  }
  return changes;
}
