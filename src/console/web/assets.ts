// SPDX-License-Identifier: Apache-2.0
/** The files that pages load. They are imported as text, so that bundles and the executable contain them. */
import { createHash } from "node:crypto";
import css from "../browser/console.css" with { type: "text" };
import js from "../browser/console.js" with { type: "text" };

export const LOGO_PATH = "M2 4h16v3H2zM2 8.5h11v3H2zM2 13h6v3H2z";
const ICON =
  `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 20 20"><path fill="#1f6fd6" d="${LOGO_PATH}"/></svg>`;

/** Named by its content, so it can be cached forever. */
function asset(text: string, extension: string, type: string) {
  const hash = createHash("sha256").update(text).digest("hex").slice(0, 12);
  return { path: `/assets/${hash}.${extension}`, text, type };
}

export const ASSETS = {
  style: asset(css, "css", "text/css"),
  script: asset(js, "js", "text/javascript"),
  icon: asset(ICON, "svg", "image/svg+xml"),
};
