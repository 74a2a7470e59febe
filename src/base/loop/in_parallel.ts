// SPDX-License-Identifier: Apache-2.0

/** Maximum number of requests in flight. */
const MAX_PARALLEL = 32;

/** Like `Promise.all` over `map`, with bounded concurrency. */
export async function inParallel<A, B>(
  items: readonly A[],
  call: (item: A) => Promise<B>,
  maxParallel = MAX_PARALLEL,
): Promise<B[]> {
  const results: B[] = Array(items.length);
  let next = 0;
  const work = async () => {
    while (next < items.length) {
      const at = next++;
      results[at] = await call(items[at]);
    }
  };
  await Promise.all(Array.from({ length: Math.min(maxParallel, items.length) }, work));
  return results;
}
