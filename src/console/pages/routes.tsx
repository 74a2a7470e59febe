// SPDX-License-Identifier: Apache-2.0
/** @jsxRuntime automatic */
/** @jsxImportSource hono/jsx */
import { MASTER_ID } from "../../protocol/bodies/topic_route.ts";
import { readersOf } from "../observe/brokers.ts";
import { Notice } from "../ui/elements.tsx";
import { pageResponse } from "../ui/layout.tsx";
import { live, renderBlock, type Screen } from "../ui/screen.tsx";
import { Refusal, type View } from "../view.ts";
import { type App, viewOf } from "../web/context.ts";
import { streamScreen } from "../web/live.ts";
import { type EventStream, eventStream } from "../web/responses.ts";
import { brokerScreen, brokersScreen } from "./brokers.tsx";
import { changeScreen, changesScreen } from "./changes.tsx";
import { clientsScreen } from "./clients.tsx";
import { deadLettersScreen, groupLettersScreen } from "./dead_letters.tsx";
import { findScreen } from "./find.tsx";
import { groupScreen } from "./group.tsx";
import { groupsScreen, topicsScreen } from "./lists.tsx";
import { memberScreen } from "./members.tsx";
import { messageScreen } from "./message.tsx";
import { overviewScreen } from "./overview.tsx";
import { quotasScreen } from "./quotas.tsx";
import { nameServersScreen, producersScreen } from "./tables.tsx";
import { topicScreen } from "./topic.tsx";
import { userScreen, usersScreen } from "./users.tsx";
import { abandonedScreen, scheduledScreen, undecidedScreen } from "./waiting.tsx";

const MAX_STREAMS = 100;

type ScreenOf = (view: View) => Screen | Promise<Screen>;

/** Brokers give their figures and users only to users with `Get` on the cluster. Others would see zeros. */
function ofCluster(screenOf: ScreenOf): ScreenOf {
  return (view) => {
    if (view.seesCluster) return screenOf(view);
    throw new Refusal("This page needs the right Get on the cluster.", "此页面需要集群的 Get 权限。", 403);
  };
}

export const SCREENS: Readonly<Record<string, ScreenOf>> = {
  "/": overviewScreen,
  "/topics": topicsScreen,
  "/topics/:topic": topicScreen,
  "/topics/:topic/scheduled": scheduledScreen,
  "/topics/:topic/undecided": undecidedScreen,
  "/topics/:topic/abandoned": abandonedScreen,
  "/groups": groupsScreen,
  "/groups/:group": groupScreen,
  "/groups/:group/consumers/:client": memberScreen,
  "/find": findScreen,
  "/messages/:topic/:broker/:queue/:offset": messageScreen,
  "/records/:broker/:position": messageScreen,
  "/dead-letters": deadLettersScreen,
  "/dead-letters/:group": groupLettersScreen,
  "/clients": clientsScreen,
  "/brokers": ofCluster(brokersScreen),
  "/brokers/:broker": ofCluster(brokerScreen),
  "/changes": changesScreen,
  "/changes/:id": changeScreen,
  "/users": ofCluster(usersScreen),
  "/users/:user": userScreen,
  "/quotas": quotasScreen,
  "/producers": producersScreen,
  "/name-servers": nameServersScreen,
};

/** Serves each screen as a page, and under `/live` as a stream of updates. */
export function addPageRoutes(app: App, stopping: AbortSignal): void {
  const streams = new Set<EventStream>();
  stopping.addEventListener("abort", () => streams.forEach((stream) => stream.close()));
  for (const [path, screenOf] of Object.entries(SCREENS)) {
    app.get(path, async (context) => {
      const view = viewOf(context);
      const { title, blocks } = withGaps(view, await screenOf(view));
      const content = await Promise.all(blocks.map((block, index) => {
        return renderBlock(view, { ...block, render: block.placeholder ?? block.render }, index);
      }));
      return pageResponse(context.req.raw, view, {
        title,
        content,
        isLive: blocks.some(({ isLive }) => isLive),
      });
    });
    app.get(`/live${path}`, async (context) => {
      const { raw } = context.req;
      const view = viewOf(context);
      const screen = withGaps(view, await screenOf(view));
      if (raw.method === "HEAD" || raw.signal.aborted) return context.body(null);
      if (streams.size >= MAX_STREAMS) return context.text(`${MAX_STREAMS} pages are open already.`, 503);
      const stream = eventStream(raw);
      streams.add(stream);
      raw.signal.addEventListener("abort", stream.close);
      const end = () => {
        streams.delete(stream);
        stream.close();
      };
      // After an error the page says that its figures are old, and reconnects.
      streamScreen(view, screen, stream, view.isStillAdmitted)
        .then(end, end);
      return stream.response;
    });
  }
}

/** Tells on each live page if its figures are old or incomplete. The overview has its own words for that. */
function withGaps(view: View, screen: Screen): Screen {
  if (view.path === "/" || !screen.blocks.some(({ isLive }) => isLive)) return screen;
  return { ...screen, blocks: [live(() => gapNotice(view)), ...screen.blocks] };
}

function gapNotice({ observer, t, w, ago, path }: View) {
  const notice = (text: string) => (
    <Notice level="warn">
      {text} <a href="/">{w.overview}</a>
    </Notice>
  );
  if (observer.takenMs === 0) {
    return notice(t("There are no figures from the cluster yet.", "尚未从集群获得数据。"));
  }
  if (!observer.isCurrent) {
    const age = ago(observer.takenMs);
    return notice(
      t(
        `The cluster is slow or down. These figures are from ${age}.`,
        `集群缓慢或无响应，以下数据来自 ${age}。`,
      ),
    );
  }
  // These pages report missing brokers themselves.
  if (path.startsWith("/brokers")) return null;
  const silent = [...Map.groupBy(observer.brokers.values(), ({ broker }) => broker.name)]
    .filter(([, members]) => members.every(({ state }) => !state)).map(([name]) => name);
  const names = [...new Set([...silent, ...observer.failures.map(({ peer }) => peer)])].join(", ");
  if (names) return notice(t(`The figures of ${names} are missing or old.`, `${names} 的数据缺失或已过时。`));
  const masterless = readersOf(observer.brokers).filter(({ id }) => id !== MASTER_ID).map(({ name }) => name)
    .join(", ");
  return masterless &&
    notice(
      t(
        `The figures of ${masterless} come from a slave and may be old or incomplete.`,
        `${masterless} 的数据来自从节点，可能过时或不完整。`,
      ),
    );
}
