// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { subscriptionOf } from "../../../src/requests/subscription.ts";
import { encodeHeartbeat } from "../../../src/protocol/bodies/heartbeat.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { Dispatch } from "../../../src/remoting/dispatch.ts";
import { furnish, linkOf, PAGES, withScene } from "./scene.ts";

const PATIENT = { timeout: 300_000 };

test(
  "every page renders in both languages and tells what the cluster holds",
  PATIENT,
  () =>
    withScene(async (scene) => {
      const { visitor } = scene;
      await visitor.sees("/", /No topics yet.*rmq topic create/);
      await furnish(scene);
      for (const path of PAGES) {
        for (const language of ["en", "zh-CN"]) {
          const { status, html, text } = await visitor.get(path, { "accept-language": language });
          assert.equal(status, 200, path);
          assert.doesNotMatch(text, /undefined|NaN|\[object/, path);
          const main = /<main.*<\/main>/s.exec(html)![0];
          assert.equal(/\p{Script=Han}/u.test(main), language !== "en", path);
          if (!/^\/(brokers.*)?$/.test(path)) {
            assert.doesNotMatch(main, /notice bad(?!.{0,200}class="finding")/, text);
          }
        }
      }
      await visitor.sees(
        "/messages/orders/broker-a/0/0",
        /"id": 9007199254740993.*billing waiting · next in its queue.*traceTopicEnable=true/,
      );
      await visitor.sees("/messages/orders/broker-a/0/5", /has no message at 5/);
      await visitor.sees("/dead-letters/mailer", /orders · 1 attempt paid order-1/);
      await visitor.sees("/find?q=nothing", /None found.*reach back to 2.*bodies and properties in: orders/);
      await visitor.sees("/brokers/broker-a", /maxIndexNum 4000 20000000/);
      assert.equal((await visitor.get("/topics/missing")).status, 404);
      const { messageId, offsetMessageId } = await visitor.api("message/at?topic=orders&queue=0&offset=0");
      for (const id of [messageId, offsetMessageId]) {
        await visitor.sees(`/find?q=${id}`, /orders paid order-1/);
      }
      await scene.topic("traces");
      const record = [
        "Pub",
        Date.now(),
        "",
        "shop",
        "orders",
        messageId,
        "",
        "",
        "",
        1,
        7,
        0,
        offsetMessageId,
        true,
      ];
      await scene.producer.send({ topic: "traces", keys: messageId, body: `${record.join("\x01")}\x02` });
      await visitor.sees("/messages/orders/broker-a/0/0?traceTopic=traces", /sent · shop .* 7 ms ok/);
    }),
);

test(
  "paging back through several queues shows each message once; filters and export agree",
  PATIENT,
  () =>
    withScene(async ({ visitor, producer, topic }) => {
      await topic("orders", 3);
      const numbers = Array.from({ length: 100 }, (_, at) => at);
      for (const at of numbers) {
        await producer.send({
          topic: "orders",
          body: `n${at};`,
          queueId: at % 7 % 3,
          tags: at % 2 ? "odd" : "even",
        });
      }
      await visitor.sees("/topics/orders", /100 stored/);
      const shown = async (path: string | undefined): Promise<number[]> => {
        if (path === undefined) return [];
        const page = await visitor.get(path);
        const own = Array.from(page.text.matchAll(/\bn(\d+);/g), ([, at]) => Number(at));
        return [...own, ...await shown(linkOf(page, "(?:Older messages|Search further back)"))].sort((a, b) =>
          a - b
        );
      };
      assert.deepEqual(await shown("/topics/orders"), numbers);
      for (const path of ["/topics/orders", "/topics/orders/export"]) {
        assert.deepEqual(await shown(`${path}?tags=odd`), numbers.filter((at) => at % 2));
        assert.deepEqual(await shown(`${path}?text=n3%3B`), [3]);
        assert.deepEqual(await shown(`${path}?queue=broker-a/1&offset=1`), [1, 4]);
        assert.deepEqual(await shown(`${path}?until=1d`), []);
      }
      await visitor.sees("/topics/orders?since=soon", /"soon" is not a time/);
    }),
);

test(
  "a slave that stops cleanly is missed, and old figures are called old",
  PATIENT,
  () =>
    withScene(async ({ visitor, set, topic }) => {
      await topic("orders");
      await set.slave.start();
      await visitor.sees("/brokers", /broker-a\[1\] slave/);
      await set.slave.stop();
      await visitor.sees("/", /broker-a\[1\] ?: has been gone for/);
      await visitor.sees("/topics/orders/delete", /left out: broker-a\[1\]/);
      await visitor.change("/brokers/broker-a%5B1%5D/forget", {});
      await visitor.sees("/", /^(?!.*has been gone)/);
      await set.master.stop();
      await visitor.sees("/topics", /These figures are from .* orders/);
      assert.doesNotMatch((await visitor.get("/changes")).text, /Topic orders is gone/);
      await set.nameServer.stop();
      await visitor.sees("/", /name server \S+ .*Start the name server.*The figures below are from/);
    }),
);

test(
  "a stream continues where the page ended, and counts the messages that it leaves out",
  PATIENT,
  () =>
    withScene(async ({ visitor, producer, topic, url }) => {
      await topic("orders");
      const [, cursor] = /data-cursor="([^"]+)"/.exec(
        (await visitor.sees("/topics/orders", /No message yet/)).html,
      )!;
      for (let at = 0; at < 12; at++) await producer.send({ topic: "orders", body: `n${at};` });

      const rowsEvent = /event: rows\ndata: (.*)\n/;
      const events = await readEvents(`${url}/live/topics/orders?after=${cursor}`, (text) =>
        rowsEvent.test(text) && text.includes("12 stored"));
      const { rows, skipped } = JSON.parse(rowsEvent.exec(events)![1]);
      assert.deepEqual([rows.join().match(/n\d+;/g), skipped], [["n7;", "n8;", "n9;", "n10;", "n11;"], 7]);
    }),
);

test(
  "a group's page names differing subscriptions, queue owners, and a consumer that gives no report",
  PATIENT,
  () =>
    withScene(async ({ visitor, topic, group, set, url }) => {
      await topic("orders");
      await group("billing", "orders");
      const report = (tag: string, queues: string) => {
        const json = `{"subscriptionSet":[{"topic":"orders","subString":"${tag}"}],"mqTable":{${queues}}}`;
        return { code: 0, body: new TextEncoder().encode(json) };
      };
      const answers = {
        one: report("paid", '{"brokerName":"broker-a","queueId":0,"topic":"orders"}:{}'),
        two: report("shipped", ""),
        three: { code: 1, remark: "out of memory" },
      };
      const consumer = {
        groupName: "billing",
        consumeType: "CONSUME_PASSIVELY",
        messageModel: "CLUSTERING",
        consumeFromWhere: "CONSUME_FROM_LAST_OFFSET",
        unitMode: false,
        subscriptionDataSet: [subscriptionOf("orders", "paid", 1)],
      } as const;
      const clients = await Promise.all(
        Object.entries(answers).map(async ([clientId, answer]) => {
          const client = new RemotingClient({
            dispatch: new Dispatch(new Map([[RequestCode.GET_CONSUMER_RUNNING_INFO, () => answer]])),
          });
          const body = encodeHeartbeat({
            clientId,
            producerGroups: [],
            consumers: [consumer],
            fingerprint: 0,
            withoutSubscriptions: false,
          });
          await client.request(set.master.address, { code: RequestCode.HEART_BEAT, body }, 30_000);
          return client;
        }),
      );
      try {
        await visitor.sees("/groups/billing", /Consumers 3/);
        const events = await readEvents(`${url}/live/groups/billing`, (text) => /Next offset.*\n/.test(text));
        assert.match(
          events,
          /Subscriptions differ.*\(paid\): one.*\(shipped\): two.*out of memory.*Next offset.*>one</,
        );
      } finally {
        for (const client of clients) client.close();
      }
    }),
);

async function readEvents(url: string, isEnough: (events: string) => boolean): Promise<string> {
  let events = "";
  for await (const text of (await fetch(url)).body!.pipeThrough(new TextDecoderStream())) {
    if (isEnough(events += text)) break;
  }
  return events;
}

test(
  "a group shows a topic before its first commit, and figures of a slave are marked",
  PATIENT,
  () =>
    withScene(async ({ visitor, set, topic, group, consumer }) => {
      await topic("orders");
      await group("billing", "orders");
      await consumer("billing", "orders", { subscriptions: { orders: "*", misspelt: "*" } });
      await visitor.sees("/groups/billing", /misspelt \* – –/);
      await set.slave.start();
      await set.master.stop();
      await visitor.sees("/topics", /broker-a come from a slave/);
    }),
);
