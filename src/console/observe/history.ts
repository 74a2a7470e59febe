// SPDX-License-Identifier: Apache-2.0
/** Half an hour of rounds at the usual pace. */
export const POINTS = 360;
const MAX_HISTORIES = 500;

/** One value per round; NaN where nothing was measured. All histories end at the latest round. */
export class History {
  readonly #values = new Float64Array(POINTS).fill(NaN);

  push(value: number | undefined): void {
    this.#values.copyWithin(0, 1);
    this.#values[POINTS - 1] = value ?? NaN;
  }

  /** The last `count` values, oldest first. */
  last(count = POINTS): number[] {
    return Array.from(this.#values.subarray(POINTS - count));
  }

  get latest(): number | undefined {
    const value = this.#values[POINTS - 1];
    return Number.isNaN(value) ? undefined : value;
  }

  get peak(): number {
    return this.#values.reduce((peak, value) => value > peak ? value : peak, 0);
  }
}

/** Histories by name. Only those with the highest values are kept, which bounds memory. */
export class Histories {
  #byName = new Map<string, History>();

  get(name: string): History | undefined {
    return this.#byName.get(name);
  }

  record<T>(items: ReadonlyMap<string, T>, valueOf: (item: T) => number | undefined): void {
    const ranked = Array.from(items, ([name, item]) => {
      const value = valueOf(item);
      return { name, value, rank: Math.max(value ?? 0, this.get(name)?.peak ?? 0) };
    }).sort((a, b) => b.rank - a.rank).slice(0, MAX_HISTORIES);
    this.#byName = new Map(ranked.map(({ name }) => [name, this.get(name) ?? new History()]));
    for (const { name, value } of ranked) this.get(name)!.push(value);
  }
}

/** How fast a sum of queue offsets grows, averaged over a window. */
export class Rate {
  perSecond: number | undefined;
  readonly #windowMs: number;
  #samples: { atMs: number; total: number }[] = [];
  #queueCount = 0;

  constructor(windowMs: number) {
    this.#windowMs = windowMs;
  }

  sample(atMs: number, total: number, queueCount: number): void {
    // A broker that leaves or returns, or an offset reset, changes the sum without any traffic.
    if (queueCount !== this.#queueCount || total < (this.#samples.at(-1)?.total ?? 0)) this.#samples = [];
    this.#queueCount = queueCount;
    while (this.#samples.length > 1 && atMs - this.#samples[1].atMs >= this.#windowMs) this.#samples.shift();
    const first = this.#samples.at(0);
    this.perSecond = first && atMs > first.atMs
      ? (total - first.total) * 1000 / (atMs - first.atMs)
      : undefined;
    this.#samples.push({ atMs, total });
  }
}

export function sum<T>(items: readonly T[], valueOf: (item: T) => number | undefined): number {
  return items.reduce((total, item) => total + (valueOf(item) ?? 0), 0);
}

/** Undefined, not 0, if all traffic may be in the rates that are unknown. */
export function totalRate(items: readonly { rate: Rate }[]): number | undefined {
  const total = sum(items, ({ rate }) => rate.perSecond);
  return total === 0 && items.some(({ rate }) => rate.perSecond === undefined) ? undefined : total;
}
