// SPDX-License-Identifier: Apache-2.0
/** A real cluster with a console, and a client that uses it like a browser without scripts. */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { openConsole } from "../../../src/cli/server/console.ts";
import { Cluster, type ClusterOptions } from "../../../src/admin/cluster.ts";
import { applyGroupChange, previewGroupCreate } from "../../../src/admin/groups/group_changes.ts";
import { writeOffset } from "../../../src/requests/offsets.ts";
import { applyTopicChange, previewTopicCreate } from "../../../src/admin/topics/topic_changes.ts";
import { Consumer, type ConsumerOptions } from "../../../src/client/consumer.ts";
import { Producer } from "../../../src/client/producer.ts";
import { newBrokerSet } from "../../harness/broker_set.ts";
import { eventually } from "../../harness/until.ts";

const RELOAD_MS = 100;

export const ROOT = { accessKey: "root", secretKey: "a long root password 81" };
export const WITH_USERS = [
  "authenticationEnabled=true",
  "authorizationEnabled=true",
  `innerClientAuthenticationCredentials=${JSON.stringify(ROOT)}`,
];

export type Scene = Awaited<ReturnType<typeof startScene>>;

export async function startScene(
  pairs: readonly string[] = [],
  credentials?: ClusterOptions["credentials"],
  roundMs = 200,
) {
  const set = await newBrokerSet(...pairs);
  await set.master.start();
  const connection = { nameServers: set.nameServer.address, timeoutMs: 30_000, credentials };
  const cluster = new Cluster(connection);
  const producer = new Producer({ ...connection, group: "shop" });
  const running: { stop(): unknown }[] = [producer];
  const open = async (options: Partial<Parameters<typeof openConsole>[1]> = {}, account = credentials) => {
    const site = { port: 0, bindAddress: "127.0.0.1", isReadOnly: false, roundMs, ...options };
    const opened = await openConsole({ ...connection, credentials: account }, site);
    let stopped: Promise<void> | undefined;
    const stop = () => stopped ??= opened.stop();
    running.push({ stop });
    return { ...opened, stop };
  };
  const { url } = await open();
  return {
    set,
    cluster,
    producer,
    url,
    open,
    visitor: new Visitor(url),
    async topic(topic: string, queues = 1) {
      const view = cluster.asking();
      await applyTopicChange(
        view,
        await previewTopicCreate(view, topic, { readQueues: queues, writeQueues: queues }, {}),
      );
      await eventually(async () =>
        await view.askNameServer((server) => server.topicRoute(topic)) !== undefined
      );
    },
    /** A group without consumers that has consumed the first queue up to `offset`. */
    async group(group: string, topic: string, offset = 0) {
      const view = cluster.asking();
      const [[broker]] = await applyGroupChange(view, await previewGroupCreate(view, group, {}, {}));
      await writeOffset(broker, { group, topic, queueId: 0, offset });
    },
    async consumer(group: string, topic: string, options: Partial<ConsumerOptions> = {}) {
      const bodies: string[] = [];
      const consumer = new Consumer({
        ...connection,
        group,
        subscriptions: { [topic]: "*" },
        from: "first",
        ...options,
        async onMessages(messages) {
          await options.onMessages?.(messages);
          bodies.push(...messages.map(({ body }) => new TextDecoder().decode(body)));
        },
      });
      running.push(consumer);
      await consumer.start();
      return { bodies, stop: () => consumer.stop() };
    },
    async stop() {
      for (const one of running.reverse()) await one.stop();
      cluster.close();
      await set.stop();
    },
  };
}

export async function withScene(
  use: (scene: Scene) => Promise<void>,
  ...options: Parameters<typeof startScene>
) {
  const scene = await startScene(...options);
  try {
    await use(scene);
  } finally {
    await scene.stop();
  }
}

export interface Page {
  readonly status: number;
  readonly headers: Headers;
  readonly html: string;
  /** Without markup. */
  readonly text: string;
}

type Form = Record<string, string>;

export class Visitor {
  cookie = "";

  /** @param send in place of `fetch` */
  constructor(readonly url: string, readonly send = (url: string, init: RequestInit) => fetch(url, init)) {}

  get(path: string, headers: Form = {}): Promise<Page> {
    return this.#request(path, {}, headers);
  }

  post(path: string, form: Form, headers: Form = { origin: this.url }): Promise<Page> {
    return this.#request(path, { method: "POST", body: new URLSearchParams(form) }, headers);
  }

  /** Reloads a page until its text matches. */
  async sees(path: string, pattern: RegExp): Promise<Page> {
    let page!: Page;
    await eventually(async () =>
      pattern.test((page = await this.get(path)).text) || await setTimeout(RELOAD_MS, false)
    ).catch(() => {});
    assert.match(page.text, pattern);
    return page;
  }

  /** @returns the result of the change, or the preview if it comes again */
  async confirm(path: string, preview: Page, typed = ""): Promise<Page> {
    const confirmed = /name="confirmed" value="([^"]+)"/.exec(preview.html)?.[1];
    assert.ok(confirmed, preview.text);
    const page = await this.post(path, { confirmed, typed });
    return page.status === 303 ? await this.get(page.headers.get("location")!) : page;
  }

  /** Makes a change that must succeed. */
  async change(path: string, form: Form, typed?: string): Promise<Page> {
    await eventually(async () => (await this.get(path)).status !== 404);
    const result = await this.confirm(path, await this.post(path, form), typed);
    assert.ok(result.html.includes("<h1>Done</h1>"), result.text);
    return result;
  }

  async api(query: string) {
    const { status, html } = await this.get(`/api/${query}`);
    assert.equal(status, 200, html);
    return JSON.parse(html);
  }

  async logIn({ accessKey, secretKey }: typeof ROOT): Promise<Page> {
    const page = await this.post("/login", { user: accessKey, password: secretKey });
    this.cookie = page.headers.get("set-cookie")?.split(";")[0] ?? "";
    return page;
  }

  async #request(path: string, init: RequestInit, more: Form): Promise<Page> {
    const response = await this.send(this.url + path, {
      ...init,
      redirect: "manual",
      headers: { cookie: this.cookie, ...more },
    });
    const html = await response.text();
    const text = html.replace(/<[^>]*>/g, " ").replace(/\s+/g, " ").replaceAll("&quot;", '"').replaceAll(
      "&#39;",
      "'",
    );
    return { status: response.status, headers: response.headers, html, text };
  }
}

/** The address of the link with this text. */
export function linkOf({ html }: Page, text: string): string | undefined {
  return new RegExp(`href="([^"#]*)[^"]*">${text}<`).exec(html)?.[1].replaceAll("&amp;", "&");
}

/** A topic `orders` with one message, a group `billing` that is behind, and a dead letter of `mailer`. */
export async function furnish(scene: Scene): Promise<void> {
  await scene.topic("orders");
  await scene.producer.send({
    topic: "orders",
    keys: "order-1",
    tags: "paid",
    body: '{"id":9007199254740993}',
  });
  await scene.group("billing", "orders");
  await scene.consumer("mailer", "orders", {
    maxReconsumeTimes: 0,
    onMessages: () => Promise.reject(new Error("bounced")),
  });
  await scene.visitor.sees("/", /mailer has 1 dead letter.*billing has 1 message waiting and no consumer/);
}

/** One address for each kind of page, after `furnish`. */
export const PAGES = [
  "/",
  "/topics",
  "/topics/orders",
  "/topics/orders/scheduled",
  "/groups",
  "/groups/mailer",
  "/find?q=order-1",
  "/messages/orders/broker-a/0/0",
  "/dead-letters",
  "/dead-letters/mailer",
  "/clients",
  "/brokers",
  "/brokers/broker-a",
  "/changes",
  "/quotas",
  "/quotas/user",
  "/producers",
  "/name-servers",
  "/topics/orders/send",
  "/topics/orders/delete",
];
