// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { get } from "node:http";
import { test } from "node:test";
import { CHANGES } from "../../../src/console/changes/routes.tsx";
import { Site } from "../../../src/console/web/site.ts";
import { ROOT, Visitor, withScene } from "./scene.ts";

const PATIENT = { timeout: 300_000 };

function statusWithHost(url: string, host: string): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    get(url, { headers: { host }, agent: false }, (response) => resolve(response.resume().statusCode)).on(
      "error",
      reject,
    );
  });
}

test(
  "other sites and names are refused, and links cannot name a host or run a change",
  PATIENT,
  () =>
    withScene(async ({ visitor, url, set, topic, open }) => {
      await topic("orders");
      assert.equal(await statusWithHost(url, "localhost:2222"), 200);
      assert.equal(await statusWithHost(url, "127.0.0.1.other.invalid"), 421);
      for (
        const headers of [{}, { origin: "null" }, { origin: "http://other.invalid" }, {
          origin: "http://127.0.0.1",
        }]
      ) {
        assert.equal((await visitor.post("/new/topic", { name: "x" }, headers)).status, 403);
      }
      assert.match(
        (await visitor.get("/")).headers.get("content-security-policy")!,
        /^default-src 'none'; script-src 'self';/,
      );
      for (
        const back of ["//other.invalid", "/\\other.invalid", "/\t/other.invalid", "https://other.invalid"]
      ) {
        assert.equal((await visitor.post("/preferences", { back })).headers.get("location"), "/");
      }
      const { address } = set.master;
      for (
        const path of [
          `/messages/orders/${address}/0/0`,
          `/topics/orders?queue=${address}/0`,
          `/api/broker/status?broker=${address}`,
        ]
      ) {
        await visitor.sees(path, /by name, not by address/);
      }
      await visitor.sees(`/api/topic/list?namesrv=${address}`, /unknown parameter/);
      for (const path of ["/topics?name=", "/api/topic/list?pattern="]) {
        await visitor.sees(`${path}*o*r*d*s`, /orders/);
      }
      await visitor.sees("/api/topic/delete?topic=orders", /unknown query/);
      const [, token] = /name="confirmed" value="([^"]+)"/.exec(
        (await visitor.get("/topics/orders/delete")).html,
      )!;
      assert.match(
        (await visitor.get(`/topics/orders/delete?confirmed=${token}&typed=orders`)).text,
        /Nothing has changed yet/,
      );

      const reader = new Visitor((await open({ isReadOnly: true })).url);
      assert.doesNotMatch((await reader.sees("/topics/orders", /1 queue/)).text, /Delete|Settings/);
      for (const path of Object.keys(CHANGES)) {
        assert.equal((await reader.post(path, {})).status, 403, path);
      }

      await assert.rejects(
        open({ publicUrl: "https://console.invalid" }, ROOT),
        /brokers accept unsigned requests/,
      );
      const withUnusedAccount = new Visitor((await open({}, ROOT)).url);
      await withUnusedAccount.sees("/topics", /orders/);
      assert.match((await withUnusedAccount.logIn(ROOT)).text, /does not check passwords/);
    }),
);

test("what a producer wrote stays text", PATIENT, () =>
  withScene(async ({ visitor, topic, producer }) => {
    const markup = '"><u>\u202e';
    await topic("orders");
    await producer.send({
      topic: "orders",
      body: markup,
      tags: markup,
      keys: [markup, "k"],
      properties: { [markup]: markup },
    });
    const message = "/messages/orders/broker-a/0/0";
    for (const path of ["/topics/orders", "/find?q=k", message, `${message}/detail`, `${message}/resend`]) {
      assert.doesNotMatch((await visitor.sees(path, /&lt;u&gt;\\u202e/)).html, /<u>|\u202e/, path);
    }
    const { headers, html } = await visitor.get(`${message}/body`);
    assert.deepEqual([html, headers.get("content-type")], [markup, "application/octet-stream"]);
    assert.match(headers.get("content-disposition")!, /^attachment/);
  }));

test(
  "a password in the key-value table is hidden in pages and in JSON",
  PATIENT,
  () =>
    withScene(async ({ visitor, cluster }) => {
      await cluster.eachNameServer((server) => server.putKv("shop", "dbPassword", "hunter2"));
      for (const path of ["/name-servers?", "/api/kv/list?", "/api/kv/get?key=dbPassword&"]) {
        assert.doesNotMatch(
          (await visitor.sees(`${path}namespace=shop`, /dbPassword/)).html,
          /hunter2/,
          path,
        );
      }
    }),
);

test("no source of the console bypasses escaping", () => {
  const folder = new URL("../../../src/console/", import.meta.url);
  const files = readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((path) =>
    /\.tsx?$/.test(path)
  );
  assert.ok(files.length > 0);
  const bypass = /hono\/(utils\/)?html|dangerouslySetInnerHTML|\braw\(/;
  assert.deepEqual(files.filter((path) => bypass.test(readFileSync(new URL(path, folder), "utf8"))), []);
});

test("serving other machines needs users and HTTPS", () => {
  const publicUrl = "https://console.invalid";
  assert.throws(() => new Site({ bindAddress: "0.0.0.0" }, false), /serves loopback only/);
  assert.throws(() => new Site({ bindAddress: "127.0.0.1", publicUrl }, false), /serves loopback only/);
  assert.throws(() => new Site({ bindAddress: "0.0.0.0" }, true), /set consoleUrl/);
  assert.throws(
    () => new Site({ bindAddress: "0.0.0.0", publicUrl: "http://console.invalid" }, true),
    /must be https/,
  );
  assert.equal(new Site({ bindAddress: "0.0.0.0", publicUrl }, true).originFor("console.invalid"), publicUrl);
});
