// SPDX-License-Identifier: Apache-2.0

/** Up to this length, the worst case of `includes` is acceptable. */
const SHORT_CHARACTERS = 32;

/** Returns a substring test that always runs in linear time. */
export function containing(search: string): (text: string) => boolean {
  if (search.length <= SHORT_CHARACTERS) return (text) => text.includes(search);
  const fallback = fallbackTable(search);
  return (text) => {
    let matched = 0;
    for (let at = 0; at < text.length; at++) {
      const code = text.charCodeAt(at);
      while (matched > 0 && search.charCodeAt(matched) !== code) matched = fallback[matched - 1];
      if (search.charCodeAt(matched) === code) matched++;
      if (matched === search.length) return true;
    }
    return false;
  };
}

/**
 * The Knuth-Morris-Pratt table: for each prefix, the length of its longest proper suffix that is also a
 * prefix.
 */
function fallbackTable(search: string): Uint32Array {
  const table = new Uint32Array(search.length);
  let matched = 0;
  for (let at = 1; at < search.length; at++) {
    const code = search.charCodeAt(at);
    while (matched > 0 && search.charCodeAt(matched) !== code) matched = table[matched - 1];
    if (search.charCodeAt(matched) === code) matched++;
    table[at] = matched;
  }
  return table;
}
