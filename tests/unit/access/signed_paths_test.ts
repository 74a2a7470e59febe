// SPDX-License-Identifier: Apache-2.0
/** What a connection has been allowed on a fast path opens nothing else to it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Admission } from "../../../src/access/admission.ts";
import { quotaUsesFromJson } from "../../../src/protocol/bodies/quotas.ts";
import { parseJson } from "../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import type { OutgoingRequest } from "../../../src/remoting/command.ts";
import { bodyBytes, MemoryConnection } from "../../harness/memory_connection.ts";
import {
  allow,
  CLOSED,
  type ClosedBroker,
  passwordOf,
  PROPERTIES,
  pull,
  send,
  signed,
  withBroker,
} from "./closed_broker.ts";

const RULES = [
  allow("Topic:orders", "Pub", "Sub"),
  allow("Topic:t*", "Pub", "Sub"),
  allow("Group:billing", "Sub"),
];
const ORDERS = pull("billing", "orders");

/** @param use gets a function that asks over one connection, and tells the path that has served the request */
function withConnection(
  pairs: string[],
  use: (ask: (request: OutgoingRequest) => Promise<string>, broker: ClosedBroker) => Promise<void>,
) {
  return withBroker([...CLOSED, ...pairs], async (broker) => {
    await broker.addUser("alice", ...RULES);
    await broker.addUser("bob", allow("Topic:other", "Pub", "Sub"), allow("Group:billing", "Sub"));
    for (const topic of ["orders", "secret"]) await broker.ask(signed("root", send(topic)));
    for (const group of ["billing", "rival", "TOOLS_CONSUMER"]) {
      await broker.ask(signed("root", pull(group, "orders")));
    }
    const connection = new MemoryConnection();
    await use(async (request) => {
      const { shortCount } = connection;
      const { code } = await broker.ask(request, connection);
      if (code === ResponseCode.NO_PERMISSION) return "refused";
      if (code === ResponseCode.SERVICE_NOT_AVAILABLE) return "unavailable";
      return connection.shortCount > shortCount ? "fast" : "ordinary";
    }, broker);
  });
}

test("a pull is admitted by its own signature, user, topic, group and flags", () =>
  withConnection([], async (ask) => {
    const good = signed("alice", ORDERS);
    assert.deepEqual([await ask(good), await ask(good), await ask(signed("bob", pull("billing", "other")))], [
      "ordinary",
      "fast",
      "ordinary",
    ]);
    const bad = [
      ORDERS,
      signed("alice", ORDERS, "guess"),
      signed("bob", ORDERS),
      signed("bob", ORDERS, passwordOf("alice")),
      signed("alice", pull("rival", "orders")),
      signed("alice", pull("billing", "secret")),
      { ...good, fields: { ...good.fields, queueOffset: "1" } },
    ];
    for (const request of bad) {
      assert.deepEqual(
        [await ask(good), await ask(request)],
        ["fast", "refused"],
        JSON.stringify(request.fields),
      );
    }
    const browse = signed("alice", pull("TOOLS_CONSUMER", "orders"));
    for (
      const request of [signed("alice", pull("TOOLS_CONSUMER", "orders", { sysFlag: "5" })), {
        ...browse,
        code: RequestCode.LITE_PULL_MESSAGE,
      }]
    ) {
      assert.deepEqual([await ask(browse), await ask(request)], ["fast", "refused"]);
    }
  }));

test("a pull of a retry topic and a send to one are checked on the ordinary path", () =>
  withConnection([], async (ask) => {
    const retry = send("%RETRY%billing", { i: `${PROPERTIES}RETRY_TOPIC\x01orders\x02` });
    for (
      const request of [retry, retry, pull("billing", "%RETRY%billing"), pull("billing", "%RETRY%billing")]
    ) {
      assert.equal(await ask(signed("alice", request)), "ordinary");
    }
  }));

test("a change of rules or password applies to the next pull of an open connection", () =>
  withConnection([], async (ask, broker) => {
    const again = async (password?: string) =>
      [await ask(signed("alice", ORDERS, password)), await ask(signed("alice", ORDERS, password))].at(-1);
    assert.equal(await again(), "fast");
    await broker.asRoot(RequestCode.AUTH_UPDATE_USER, { username: "alice" }, { password: "another" });
    assert.deepEqual([await again(), await again("another")], ["refused", "fast"]);
    await broker.asRoot(RequestCode.AUTH_DELETE_ACL, { subject: "User:alice", resource: "Group:billing" });
    assert.equal(await again("another"), "refused");
  }));

test("a remembered right ends as soon as the broker's users may be outdated", () =>
  withConnection([], async (ask) => {
    const askBoth =
      async () => [await ask(signed("alice", send("orders"))), await ask(signed("alice", ORDERS))];
    for (let round = 0; round < 3; round++) await askBoth();
    assert.deepEqual(await askBoth(), ["fast", "fast"]);
    const original = Object.getOwnPropertyDescriptor(Admission.prototype, "obstacle")!;
    Object.defineProperty(Admission.prototype, "obstacle", { get: () => "out of touch" });
    try {
      assert.deepEqual(await askBoth(), ["unavailable", "unavailable"]);
    } finally {
      Object.defineProperty(Admission.prototype, "obstacle", original);
    }
  }));

test("a white list lets no wrong signature through a fast path", () =>
  withConnection(
    [`authorizationWhitelist=${RequestCode.PULL_MESSAGE},${RequestCode.SEND_MESSAGE_V2}`],
    async (ask) => {
      for (const request of [ORDERS, send("orders")]) {
        for (const password of ["guess", "undefined"]) {
          assert.equal(await ask(signed("alice", request, password)), "refused");
        }
      }
    },
  ));

test("two users who share a connection each send with their own password and rights", () =>
  withConnection([], async (ask) => {
    const good = [signed("alice", send("orders")), signed("bob", send("other"))];
    for (const request of good) await ask(request);
    for (const request of [...good, ...good]) assert.equal(await ask(request), "fast");
    for (
      const request of [signed("bob", send("orders")), signed("bob", send("other"), passwordOf("alice"))]
    ) {
      assert.equal(await ask(request), "refused");
    }
  }));

test("a user whose name needs an escape is not taken for the user whom its bytes spell", () =>
  withConnection([], async (ask, broker) => {
    await broker.addUser("a\\b");
    await broker.asRoot(RequestCode.AUTH_CREATE_USER, { username: "a\\\\b" }, {
      password: passwordOf("a\\b"),
      userType: "Super",
    });
    await ask(signed("a\\\\b", send("orders"), passwordOf("a\\b")));
    assert.equal(await ask(signed("a\\b", send("orders"))), "refused");
  }));

test("sends and pulls on the fast paths count for their user's quota", () =>
  withConnection([], async (ask, broker) => {
    await broker.asRoot(RequestCode.UPDATE_QUOTA, {}, {
      type: "User",
      name: "alice",
      limits: { sendMessages: 1000, consumeMessages: 1000 },
    });
    for (const request of [send("orders"), ORDERS]) {
      for (let count = 0; count < 4; count++) await ask(signed("alice", request));
    }
    const answer = await broker.ask(signed("root", { code: RequestCode.GET_QUOTAS }));
    assert.deepEqual(quotaUsesFromJson(parseJson(bodyBytes(answer))).map(({ used }) => used), [4, 4 * 5]);
  }));

test("a fast path takes no request whose user, signature or layout it can't vouch for", () =>
  withConnection([], async (ask) => {
    const without = ({ fields, ...request }: OutgoingRequest, name: string) => ({
      ...request,
      fields: Object.fromEntries(Object.entries(fields!).filter(([key]) => key !== name)),
    });
    for (const request of [send("orders"), ORDERS]) {
      const good = signed("alice", request);
      for (const _ of [1, 2, 3]) await ask(good);
      for (
        const bad of [without(good, "AccessKey"), without(good, "Signature"), {
          ...good,
          fields: { ...good.fields, more: "1" },
        }]
      ) {
        assert.deepEqual([await ask(bad), await ask(good)], ["refused", "fast"]);
      }
      assert.equal(
        await ask(signed("alice", { ...request, fields: { ...request.fields, more: "1" } })),
        "ordinary",
      );
    }
    assert.equal(await ask(signed("alice", without(send("orders"), "b"))), "refused");
  }));
