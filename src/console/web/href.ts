// SPDX-License-Identifier: Apache-2.0
/** A path from segments that may contain any character. */
export function href(...segments: readonly (string | number)[]): string {
  return `/${segments.map((segment) => encodeURIComponent(String(segment).toWellFormed())).join("/")}`;
}

/** Appends the parameters that have a value. */
export function withQuery(
  path: string,
  parameters: Readonly<Record<string, string | number | undefined>>,
): string {
  const pairs = Object.entries(parameters).map(([name, value]) => [name, String(value ?? "")]).filter((
    [, value],
  ) => value !== "");
  return pairs.length === 0 ? path : `${path}?${new URLSearchParams(pairs)}`;
}

/** Keeps a redirect on this site. Browsers read `\` as `/` and drop tabs and line breaks. */
export function localPath(target: string | null | undefined): string {
  return target && /^\/(?![/\\])[!-~]*$/.test(target) ? target : "/";
}
