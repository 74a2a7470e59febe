// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
import type { Child, PropsWithChildren } from "hono/jsx";
import type { View } from "../view.ts";
import { ASSETS, LOGO_PATH } from "../web/assets.ts";
import { href, withQuery } from "../web/href.ts";
import { textResponse } from "../web/responses.ts";

export interface Page {
  readonly title: string;
  readonly content: Child;
  readonly isLive?: boolean;
  readonly status?: number;
}

export function pageResponse(request: Request, view: View, page: Page): Response {
  return textResponse(
    request,
    "text/html",
    `<!doctype html>${<Document view={view} page={page} />}`,
    page.status,
  );
}

function Document({ view, page }: { view: View; page: Page }) {
  const { t, w, isAdmitted } = view;
  const name = isAdmitted && view.observer.name || "rmq";
  return (
    <html lang={t("en", "zh-CN")} data-theme={view.theme}>
      <head>
        <meta charset="utf-8" />
        <meta name="viewport" content="width=device-width, initial-scale=1" />
        <title>{`${page.title} · ${name}`}</title>
        <link rel="stylesheet" href={ASSETS.style.path} />
        <link rel="icon" href={ASSETS.icon.path} />
        <script type="module" src={ASSETS.script.path}></script>
      </head>
      <body data-live={page.isLive || undefined} data-zone={view.zone}>
        <header>
          <a class="skip" href="#main">{t("Skip to content", "跳到内容")}</a>
          <a class="brand" href="/">
            <Icon>
              <path d={LOGO_PATH} />
            </Icon>
            <span>{name}</span>
          </a>
          {isAdmitted && <Navigation view={view} />}
          <Preferences view={view} />
          <p class="lost" role="status" hidden>
            {t(
              "Connection lost. These figures are old; reconnecting.",
              "连接已断开，以下为旧数据，正在重连。",
            )}
          </p>
        </header>
        <main id="main">{page.content}</main>
        <footer>
          {isAdmitted && (
            <>
              <a href="/producers">{w.producers}</a>
              {view.seesCluster ? <a href="/name-servers">{w.nameServers}</a> : (
                <>
                  <a href={href("users", view.user!)}>{t("Your rights", "我的权限")}</a>
                  <span>{t("You see only what your rights cover.", "仅显示你有权限查看的内容。")}</span>
                </>
              )}
            </>
          )}
          <span>{t(`Times in ${view.zone}`, `时区：${view.zone}`)}</span>
        </footer>
      </body>
    </html>
  );
}

function Icon({ children }: PropsWithChildren) {
  return <svg viewBox="0 0 20 20" aria-hidden="true">{children}</svg>;
}

function Navigation({ view: { w, path, user, seesCluster } }: { view: View }) {
  const places = [
    [w.overview, ""],
    [w.topics, "topics"],
    [w.groups, "groups"],
    [w.deadLetters, "dead-letters"],
    [w.clients, "clients"],
    ...seesCluster ? [[w.brokers, "brokers"]] : [],
    [w.changes, "changes"],
    ...user === undefined || !seesCluster ? [] : [[w.users, "users"]],
    [w.quotas, "quotas"],
  ];
  const here = path.split("/")[1];
  return (
    <>
      <nav>
        {places.map(([label, to]) => (
          <a href={`/${to}`} aria-current={to === here ? "page" : undefined}>{label}</a>
        ))}
      </nav>
      <form class="find" action="/find" role="search">
        <input
          name="q"
          type="search"
          placeholder={w.searchHint}
          aria-label={w.search}
          aria-keyshortcuts="/"
          autocomplete="off"
        />
        <kbd aria-hidden="true">/</kbd>
      </form>
      <a class="to-find" href="/find" aria-label={w.search}>
        <Icon>
          <circle cx="8.5" cy="8.5" r="5.5" />
          <path d="m13 13 4.5 4.5" />
        </Icon>
      </a>
    </>
  );
}

function Preferences({ view: { t, path, query, theme, user } }: { view: View }) {
  return (
    <form class="preferences" action="/preferences" method="post">
      <input type="hidden" name="back" value={withQuery(path, query)} />
      <button type="submit" name="language" value={t("zh", "en")} lang={t("zh-CN", "en")}>
        {t("中文", "EN")}
      </button>
      <button
        type="submit"
        name="theme"
        value={theme === "dark" ? "light" : "dark"}
        aria-label={t("Light or dark", "切换明暗")}
      >
        <Icon>
          <circle cx="10" cy="10" r="7" />
          <path d="M10 3a7 7 0 0 1 0 14z" />
        </Icon>
      </button>
      {user !== undefined && (
        <button type="submit" formaction="/logout">
          {t("Log out", "退出")} <span class="spare">{user}</span>
        </button>
      )}
    </form>
  );
}
