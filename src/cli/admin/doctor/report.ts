// SPDX-License-Identifier: Apache-2.0
/** Prints the findings of `rmq doctor`. */
import { widthOf } from "../../command/columns.ts";
import type { Surroundings } from "../../command/command.ts";
import { Output } from "../../command/output.ts";
import { fillIn, type Finding, type FindingText, type Language } from "../../../admin/checks/findings.ts";

export interface Check extends Finding {
  textIn(language: Language): FindingText;
}

export function checksOf<F extends Finding>(
  findings: readonly F[],
  describe: (finding: F, language: Language) => FindingText,
): Check[] {
  return findings.map((one) => ({ ...one, textIn: (language) => describe(one, language) }));
}

const COLOURS = { ok: "green", warning: "yellow", problem: "red" } as const;
const STATES = { ok: ["ok", "正常"], warning: ["warning", "警告"], problem: ["problem", "问题"] } as const;
const STATE_COLUMNS = 7;
const HEALTHY = ["No problems found.", "未发现问题。"] as const;
const SUMMARY = [
  "{problems} {problems|problem|problems}, {warnings} {warnings|warning|warnings}.",
  "{problems} 个问题，{warnings} 个警告。",
] as const;

/** JSON is always in English, because scripts read it. */
export async function printChecks(
  checks: readonly Check[],
  out: Output,
  { environment, terminal }: Surroundings,
): Promise<void> {
  const problems = checks.filter(({ state }) => state === "problem").length;
  const warnings = checks.filter(({ state }) => state === "warning").length;
  if (out.isJson) return await out.json({ checks: checks.map(checkJson), problems, warnings });
  const language = languageOf(environment);
  const texts = checks.map(({ state, textIn }) => ({ state, ...textIn(language) }));
  const width = Math.max(...texts.map(({ subject }) => widthOf(subject)));
  const indent = " ".repeat(STATE_COLUMNS + 2 + width + 2);
  const room = Math.max(60, terminal?.columns ?? 110) - indent.length;
  const wrapped = (text: string) => linesOf(text, room).join(`\n${indent}`);
  for (const { state, subject, finding, advice } of texts) {
    const word = out.colour(padded(fillIn(STATES[state], language), STATE_COLUMNS), COLOURS[state]);
    await out.line(`${word}  ${padded(subject, width)}  ${wrapped(finding)}`);
    if (advice !== undefined) await out.line(out.colour(indent + wrapped(advice), "dim"));
  }
  await out.line(
    `\n${fillIn(problems + warnings === 0 ? HEALTHY : SUMMARY, language, { problems, warnings })}`,
  );
}

function checkJson({ textIn, reason: _, ...rest }: Check) {
  const { finding, advice = null } = textIn("en");
  return { ...rest, finding, advice };
}

/** The variables take precedence in this order. [POSIX locale] */
function languageOf({ LC_ALL, LC_MESSAGES, LANG }: Surroundings["environment"] = {}): Language {
  // Output is UTF-8, which a terminal set to GBK would garble.
  return /^zh([_-]\w+)?(\.utf-?8)?(@.*)?$/i.test(LC_ALL || LC_MESSAGES || LANG || "") ? "zh" : "en";
}

function padded(text: string, width: number): string {
  return text + " ".repeat(width - widthOf(text));
}

/** Wraps by display width, after a space or before a Chinese character. A command stays on one line. */
function linesOf(text: string, columns: number): string[] {
  const lines: string[] = [];
  const words = text.split(/(`rmq [^`]*`[.,;]? ?)/).flatMap((part, at) =>
    at % 2 === 1 ? [part] : part.split(/(?<=[ ，、：])|(?=\p{Script=Han})/u)
  );
  for (const word of words) {
    if (lines.length === 0 || widthOf(lines.at(-1) + word.trimEnd()) > columns) lines.push(word);
    else lines[lines.length - 1] += word;
  }
  return lines.map((line) => line.trimEnd());
}
