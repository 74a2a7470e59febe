// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
import { getLogger } from "@logtape/logtape";
import { deleteCookie, getCookie, setCookie } from "hono/cookie";
import { printable } from "../../base/text/printable.ts";
import { excerpt } from "../text/body.ts";
import { Notice } from "../ui/elements.tsx";
import { pageResponse } from "../ui/layout.tsx";
import { explain, Refusal } from "../view.ts";
import { addressOf, type App, formOf, type RequestContext } from "../web/context.ts";
import { localPath } from "../web/href.ts";
import type { Gate } from "./gate.ts";

const logger = getLogger(["rmq", "console"]);

const MAX_NAME_LENGTH = 256;

/** Cookies ignore ports, so consoles on one host need different names. */
function cookieName({ req }: RequestContext): string {
  return `rmq-session${new URL(req.url).port}`;
}

export function tokenOf(context: RequestContext): string {
  return getCookie(context, cookieName(context)) ?? "";
}

export function addLoginRoutes(app: App, gate: Gate): void {
  app.get("/login", (context) => {
    const back = localPath(context.req.query("back"));
    return context.var.view.isAdmitted ? context.redirect(back, 303) : loginPage(context, back);
  });
  app.post("/login", async (context) => {
    const form = await formOf(context);
    const back = localPath(form.get("back"));
    const accessKey = excerpt((form.get("user") ?? "").trim(), MAX_NAME_LENGTH);
    const address = addressOf(context);
    try {
      const token = await gate.logIn({ accessKey, secretKey: form.get("password") ?? "" }, address);
      gate.sessions.close(tokenOf(context));
      const secure = context.req.header("origin")!.startsWith("https:");
      // With Strict, a link from a chat would arrive logged out.
      setCookie(context, cookieName(context), token, { httpOnly: true, sameSite: "Lax", secure });
      logger.info("{user} logged in from {address}", { user: printable(accessKey), address });
      return context.redirect(back, 303);
    } catch (error) {
      // The name is not logged: people type passwords there by mistake.
      if (error instanceof Refusal && error.status === 401) {
        logger.warn("failed login from {address}", { address });
      }
      return loginPage(context, back, error);
    }
  });
  app.post("/logout", (context) => {
    gate.sessions.close(tokenOf(context));
    deleteCookie(context, cookieName(context));
    return context.redirect("/login", 303);
  });
}

function loginPage({ req, var: { view } }: RequestContext, back: string, error?: unknown): Response {
  const { t, w } = view;
  const title = t("Log in", "登录");
  const content = (
    <form class="form login" method="post" action="/login">
      <h1>{title}</h1>
      <p class="dim">
        {t(
          "Use your account in the cluster. Brokers decide what it may do.",
          "请使用集群中的账号，权限由 Broker 决定。",
        )}
      </p>
      {error !== undefined && <Notice level="bad">{explain(view, error)}</Notice>}
      <input type="hidden" name="back" value={back} />
      <label>
        {w.user}
        <input name="user" autocomplete="username" autocapitalize="none" required autofocus />
      </label>
      <label>
        {w.password}
        <input name="password" type="password" autocomplete="current-password" required />
      </label>
      <button type="submit" class="primary">{title}</button>
    </form>
  );
  const status = error === undefined ? 200 : error instanceof Refusal ? error.status : 502;
  return pageResponse(req.raw, view, { title, content, status });
}
