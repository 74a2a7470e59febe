// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** What is wrong, since when, and what to do about it: one card for each problem that `rmq doctor` finds. */
import { describeClusterFinding } from "../../admin/checks/cluster_findings.ts";
import { isOfGroup, isOfTopic, type Problem, problemsOf } from "../../admin/checks/problems.ts";
import type { GroupState } from "../observe/groups.ts";
import type { SeenFinding } from "../observe/observer.ts";
import { Notice } from "../ui/elements.tsx";
import type { View } from "../view.ts";
import { href } from "../web/href.ts";

/** A card names no more findings than this. */
const MAX_LINES = 4;

export const NO_CONSUMER_CODES = ["groupAbsent", "groupUnattended", "shareAbsent", "shareUnattended"];

interface Line {
  readonly subject: string;
  readonly href?: string | undefined;
  readonly what: string;
  readonly advice?: string | undefined;
}

export interface Trouble extends Line {
  readonly level: "bad" | "warn";
  readonly since?: string | undefined;
  /** Causes, and further effects. */
  readonly related?: readonly Line[];
}

/** Texts put commands in backticks. */
function withCode(text: string) {
  return text.split("`").map((part, index) => index % 2 === 0 ? part : <code>{part}</code>);
}

export function TroubleNotice({ level, since, related = [], ...headline }: Trouble) {
  const lines = [headline, ...related];
  return (
    <Notice level={level}>
      {lines.map(({ subject, href, what, advice }, at) => (
        <span class="finding">
          <b>{href === undefined ? subject : <a href={href}>{subject}</a>}</b> {withCode(what)}
          <small>
            {at === 0 && since && `${since} `}
            {advice && lines.findLastIndex((one) => one.advice === advice) === at && withCode(advice)}
          </small>
        </span>
      ))}
    </Notice>
  );
}

/** The worst first. */
export function troublesOf(view: View): Trouble[] {
  return [...outages(view), ...view.observer.problems.map((problem) => troubleOf(view, problem))];
}

/** @param name of a member; by default, the troubles of all servers */
export function brokerTroubles(view: View, name?: string): Trouble[] {
  const isWanted = (finding: SeenFinding) =>
    !isOfGroup(finding) && !isOfTopic(finding) && (name === undefined || finding.values.broker === name);
  return view.observer.problems.filter(({ findings }) => findings.some(isWanted))
    .map((problem) => troubleOf(view, problem));
}

/** @param leftOut the codes of findings that the page tells in another way */
export function groupTrouble(
  view: View,
  { name }: GroupState,
  leftOut: readonly string[] = [],
): Trouble | undefined {
  const problem = view.observer.problems.find(({ findings: [first] }) =>
    isOfGroup(first) && first.values.group === name
  );
  const [shown] = problemsOf(problem?.findings.filter(({ code }) => !leftOut.includes(code)) ?? []);
  return shown && troubleOf(view, shown);
}

export function topicTrouble(view: View, name: string): Trouble | undefined {
  const problem = view.observer.problems.find(({ findings: [first] }) =>
    isOfTopic(first) && first.values.topic === name
  );
  return problem && troubleOf(view, problem);
}

/** Failures to read figures that no finding explains. */
function outages({ observer: { error, failures, findings }, t }: View): Trouble[] {
  if (error !== undefined && !findings.some(({ code }) => code === "nameServerUnreachable")) {
    return [{
      level: "bad",
      subject: t("The cluster", "集群"),
      what: t("can't be read", "无法读取"),
      advice: error,
    }];
  }
  const unexplained = failures.filter(({ address }) =>
    !findings.some(({ values }) => values.address === address)
  );
  return Array.from(Map.groupBy(unexplained, ({ peer }) => peer), ([peer, [{ error }]]) => (
    { level: "bad", subject: peer, what: t("did not report its figures", "未返回数据"), advice: error }
  ));
}

function troubleOf(view: View, { state, findings }: Problem<SeenFinding>): Trouble {
  const [headline, ...related] = findings.slice(0, MAX_LINES).map((finding) => lineOf(view, finding));
  return {
    ...headline,
    related,
    level: state === "problem" ? "bad" : "warn",
    since: sinceOf(view, findings[0]),
  };
}

function lineOf({ observer, t, language, seesCluster }: View, finding: SeenFinding): Line {
  const { subject, finding: what, advice } = describeClusterFinding(finding, language);
  const { code, values } = finding;
  if (isOfGroup(finding) && code !== "groupAtPendingLimit") {
    const group = String(values.group);
    return {
      subject: group,
      href: href(code.startsWith("deadLetters") ? "dead-letters" : "groups", group),
      what,
      advice,
    };
  }
  if (isOfTopic(finding)) {
    return { subject: subject + t(":", "："), href: href("topics", String(values.topic)), what, advice };
  }
  const broker = String(values.broker);
  const link = seesCluster && observer.brokers.has(broker) ? href("brokers", broker) : undefined;
  const name = finding.check === `broker ${broker}` ? broker : subject;
  return { subject: name + t(":", "："), href: link, what, advice };
}

/** Undefined if the finding states its own time. */
function sinceOf(
  { observer, t, ago, duration }: View,
  { code, values, sinceMs }: SeenFinding,
): string | undefined {
  if (NO_CONSUMER_CODES.includes(code) || code === "groupPaused") {
    const left = code !== "groupPaused" && observer.groups.get(String(values.group))?.lastMember;
    if (left) {
      return t(`The last one left ${ago(left.seenMs)}.`, `最后一个消费者于 ${ago(left.seenMs)}离开。`);
    }
    const behind = duration(Number(values.ageMs));
    return values.ageMs === 0 ? undefined : t(`It is ${behind} behind.`, `已延迟 ${behind}。`);
  }
  if ("ageMs" in values || "goneMs" in values) return undefined;
  return t(`First seen ${ago(sinceMs)}.`, `${ago(sinceMs)}首次发现。`);
}
