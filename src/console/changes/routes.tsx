// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
/** Takes a change from its form through the preview to the log. */
import { createHash } from "node:crypto";
import { getLogger } from "@logtape/logtape";
import type { Child } from "hono/jsx";
import { printable } from "../../base/text/printable.ts";
import { AllFailedError, type Cluster } from "../../admin/cluster.ts";
import { describeError } from "../../admin/checks/sentences.ts";
import { type Answer, bounded } from "../observe/journal.ts";
import { excerpt } from "../text/body.ts";
import { UNKNOWN } from "../text/numbers.ts";
import { Notice } from "../ui/elements.tsx";
import { pageResponse } from "../ui/layout.tsx";
import { Failures } from "../ui/screen.tsx";
import { explain, Refusal, type View } from "../view.ts";
import { addressOf, type App, formOf, type RequestContext, viewOf } from "../web/context.ts";
import { href } from "../web/href.ts";
import { BROKER_CHANGES } from "./brokers.ts";
import { type Change, Input, type Plan } from "./change.ts";
import { CLIENT_CHANGES } from "./clients.ts";
import { DEAD_LETTER_CHANGES } from "./dead_letters.ts";
import { backOf, changeForm, previewForm } from "./forms.tsx";
import { GROUP_CHANGES } from "./groups.ts";
import { MESSAGE_CHANGES } from "./messages.ts";
import { OFFSET_CHANGES } from "./offsets.ts";
import { type Preview, Previews } from "./previews.ts";
import { QUOTA_CHANGES } from "./quotas.ts";
import { TOPIC_CHANGES } from "./topics.ts";
import { USER_CHANGES } from "./users.ts";

const logger = getLogger(["rmq", "console", "changes"]);

/** The length of the details that stay in memory; the log has all. */
const MAX_DETAILS_LENGTH = 65_536;

export const CHANGES = {
  ...TOPIC_CHANGES,
  ...GROUP_CHANGES,
  ...OFFSET_CHANGES,
  ...MESSAGE_CHANGES,
  ...DEAD_LETTER_CHANGES,
  ...BROKER_CHANGES,
  ...CLIENT_CHANGES,
  ...USER_CHANGES,
  ...QUOTA_CHANGES,
};

export function addChangeRoutes(app: App, isReadOnly: boolean): void {
  const previews = new Previews();
  for (const [path, changeOf] of Object.entries(CHANGES)) {
    app.on(["GET", "POST"], path, async (context) => {
      if (isReadOnly) {
        throw new Refusal(
          "This console is read-only (consoleReadOnly).",
          "此控制台为只读（consoleReadOnly）。",
          403,
        );
      }
      const view = viewOf(context);
      const isPost = context.req.method === "POST";
      const form = isPost ? await formOf(context) : new URL(context.req.url).searchParams;
      const shown = isPost && form.has("confirmed") ? previews.get(view, form.get("confirmed")!) : undefined;
      if (shown?.resultPath) return context.redirect(await shown.resultPath, 303);
      const change = changeOf(view);
      const step = new Step(context, view, change, previews);
      const values = shown?.form ?? form;
      if (form.has("edit") || !isPost && change.fields.length > 0) return step.form(values);
      const response = shown
        ? previews.inTurn(view, () => step.confirm(shown, form.get("typed")))
        : step.preview(values);
      return await response.catch((error) => step.form(values, error));
    });
  }
}

/** One request on the way from form to result. */
class Step {
  readonly #context: RequestContext;
  readonly #view: View;
  readonly #change: Change;
  readonly #previews: Previews;
  readonly #cluster: Cluster;

  constructor(context: RequestContext, view: View, change: Change, previews: Previews) {
    this.#context = context;
    this.#view = view;
    this.#change = change;
    this.#previews = previews;
    this.#cluster = view.cluster();
  }

  form(values: URLSearchParams, error?: unknown): Response {
    const message = error === undefined || error instanceof AllFailedError
      ? undefined
      : explain(this.#view, error);
    const status = error === undefined ? 200 : error instanceof Refusal ? error.status : 400;
    return this.#page(changeForm(this.#view, this.#change, values, this.#problems(message)), status);
  }

  /** @param objection why a confirmation was not accepted */
  async preview(form: URLSearchParams, objection?: string): Promise<Response> {
    const nowMs = Date.now();
    const { plan, basis } = await this.#plan(form, nowMs);
    const token = this.#previews.add(this.#view, { form, nowMs, basis, pinned: plan.isPinned && plan });
    return this.#page(
      previewForm(this.#view, this.#change, plan, token, this.#problems(objection)),
      objection ? 409 : 200,
    );
  }

  async confirm(shown: Preview, typed: string | null): Promise<Response> {
    const { t } = this.#view;
    if (shown.resultPath) return this.#context.redirect(await shown.resultPath, 303);
    const { plan, basis } = await this.#plan(shown.form, shown.nowMs);
    if (basis !== shown.basis) {
      return await this.preview(
        shown.form,
        t("The cluster has changed since the preview. Check it again.", "预览之后集群已有变化，请再次确认。"),
      );
    }
    if (plan.nameToType !== undefined && typed?.trim() !== plan.nameToType) {
      return await this.preview(shown.form, t("The name does not match.", "输入的名称不一致。"));
    }
    shown.resultPath = this.#apply(shown.pinned ?? plan);
    return this.#context.redirect(await shown.resultPath, 303);
  }

  async #plan(form: URLSearchParams, nowMs: number): Promise<{ plan: Plan; basis: string }> {
    const plan = await this.#change.plan(
      new Input(this.#view, this.#change.fields, form, nowMs),
      this.#cluster,
    );
    if (plan.needsSuper && !await this.#view.isSuper()) {
      throw new Refusal("Only a super user may do this.", "只有超级用户可以执行此操作。", 403);
    }
    const basis = JSON.stringify([plan.basis ?? [plan.effect, plan.differences], plan.nameToType]);
    return { plan, basis: createHash("sha256").update(basis).digest("base64") };
  }

  /** Records the change whatever its outcome. @returns the path of its entry */
  async #apply({ effect, differences = [], next, apply }: Plan): Promise<string> {
    const { observer, user } = this.#view;
    const done = await apply(this.#cluster).catch((error): Answer[] => {
      return error instanceof AllFailedError ? [] : [{ peer: observer.name, error: describeError(error) }];
    });
    const { what, details, answers } = bounded(
      effect,
      differences.map(([name, before, after]) =>
        before === UNKNOWN ? `${name}: ${after}` : `${name}: ${before} → ${after}`
      ),
      [...this.#cluster.errors, ...done],
    );
    const { warnings } = this.#cluster;
    const address = addressOf(this.#context);
    logger.info("{user} at {address}: {what} [{details}] {answers}", {
      user: printable(user ?? "anonymous"),
      address,
      what: printable(what[0]),
      details: printable(details.join("; ")),
      answers: printable(
        answers.map(({ peer, error, remark }) => `${peer}: ${error ? `FAILED, ${error}` : remark ?? "ok"}`)
          .join("; "),
      ),
    });
    const { id } = observer.journal.add({
      what,
      href: answers.some(({ error }) => !error) && next || backOf(this.#view, this.#change),
      change: { user, address, details: excerpt(details.join("\n"), MAX_DETAILS_LENGTH), answers, warnings },
    });
    await observer.refresh();
    return href("changes", id);
  }

  #problems(message: string | undefined) {
    return (
      <>
        {message && <Notice level="bad">{message}</Notice>}
        <Failures cluster={this.#cluster} />
      </>
    );
  }

  #page(content: Child, status: number): Response {
    return pageResponse(this.#context.req.raw, this.#view, { title: this.#change.title, content, status });
  }
}
