// SPDX-License-Identifier: Apache-2.0
/** Brokers know the filter of every gRPC member, also behind a proxy. */
import assert from "node:assert/strict";
import { ClientType } from "../../../src/grpc/generated/definition_pb.ts";
import { onlineGroup } from "../../../src/requests/groups.ts";
import { eventually, until } from "../../harness/until.ts";
import { bodyOf, METHODS, type TestClient } from "../grpc/client.ts";
import { createGroup, createTopic, grpcTest } from "../grpc/world.ts";
import { openProxy } from "./open_proxy.ts";

async function join(client: TestClient, expression: string): Promise<TestClient> {
  const value = {
    group: { name: "g" },
    subscriptions: [{ topic: { name: "t" }, expression: { expression } }],
  };
  const settings = { clientType: ClientType.SIMPLE_CONSUMER, pubSub: { case: "subscription", value } };
  const stream = client.open(METHODS.telemetry);
  stream.write({ command: { case: "settings", value: settings } });
  await until(() => stream.responses.length > 0);
  return client;
}

const filtered = (expression: string) => ({ filterExpression: { expression } });

for (const proxiedCount of [0, 1, 2]) {
  /** An orderly group, whose member with the tag `a` waits behind a message for the one with `b`. */
  const blockedGroup = async (world) => {
    await createTopic(world.admin, "t");
    await createGroup(world.admin, "g", { consumeMessageOrderly: true });
    const proxy = await openProxy(world);
    const connectOther = (proxiedCount > 0 ? proxy : world).connect;
    const one = await join((proxiedCount > 1 ? proxy : world).connect(), "a");
    const other = await join(connectOther(), "b");
    const members = async () => (await onlineGroup(world.admin, "g"))?.connections ?? [];
    await eventually(async () => (await members()).some(({ subscribes }) => subscribes !== undefined));
    for (const tag of ["b", "a"]) await one.send("t", tag, { tag });
    assert.deepEqual(await one.receive("t", "g", filtered("a")), []);
    return { one, other, connectOther, members };
  };
  const where = `with ${proxiedCount} of two members behind a proxy`;

  grpcTest(`a member that has lost its connection gets its messages, ${where}`, [], async (world) => {
    const { one, other, connectOther, members } = await blockedGroup(world);
    other.close();
    await eventually(async () => (await members()).length === 1);
    assert.deepEqual(await one.receive("t", "g", filtered("a")), []);
    const again = await join(connectOther(), "b");
    assert.deepEqual((await again.next("t", "g", filtered("b"))).map(bodyOf), ["b"]);
  });

  grpcTest(`a group does not wait for a member that has shut down, ${where}`, [], async (world) => {
    const { one, other, members } = await blockedGroup(world);
    await other.call("notifyClientTermination", { group: { name: "g" } });
    await eventually(async () => (await members()).every(({ subscribes }) => subscribes === undefined));
    assert.deepEqual((await one.next("t", "g", filtered("a"))).map(bodyOf), ["a"]);
  });

  grpcTest(`a member changes its filter with a receive, ${where}`, [], async (world) => {
    const { other } = await blockedGroup(world);
    assert.deepEqual((await other.next("t", "g", filtered("a"))).map(bodyOf), ["a"]);
  });
}
