// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { ClientType, Code } from "../../../src/grpc/generated/definition_pb.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { onlineGroup } from "../../../src/requests/groups.ts";
import { consumerHeartbeat } from "../../../src/requests/heartbeats.ts";
import { subscriptionOf } from "../../../src/requests/subscription.ts";
import { pullCommand, sendRequest } from "../../harness/requests.ts";
import { eventually, until } from "../../harness/until.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { message, METHODS, receiveRequest } from "../grpc/client.ts";
import { grpcTest } from "../grpc/world.ts";
import { openProxy } from "./open_proxy.ts";

/** The topic and the group `bound` belong to `prod`; those named `open` to no namespace. */
async function prepare({ cluster }): Promise<Rmq> {
  const rmq = new Rmq(cluster.nameServer.address);
  for (const kind of ["topic", "group"]) {
    await rmq.ok(kind, "create", "open");
    await rmq.ok(kind, "create", "bound", "--namespace", "prod");
  }
  return rmq;
}

async function assertReported(rmq: Rmq): Promise<void> {
  const findings = async () =>
    JSON.parse((await rmq.run(["doctor", "--json"])).out).checks.filter(({ code }) =>
      code === "topicNamespacesMixed"
    );
  await eventually(async () => (await findings()).length === 1);
  assert.match((await findings())[0].finding, /the namespaces prod, test,/);
  await rmq.ok("topic", "update", "open", "--namespace", "any");
  await eventually(async () => (await findings()).length === 0);
}

for (const path of ["directly", "through a proxy"]) {
  grpcTest(`gRPC clients of another namespace are refused, or else reported, ${path}`, [], async (world) => {
    const rmq = await prepare(world);
    const client = (path === "directly" ? world : await openProxy(world)).connect();
    for (const resourceNamespace of ["prod", "test", ""]) {
      const [bound, open] = ["bound", "open"].map((name) => ({ name, resourceNamespace }));
      const receive = async (topic: string, group: typeof open) =>
        Code[
          (await client.stream(METHODS.receiveMessage, receiveRequest(topic, "", { group })))[0].content.value
            .code
        ];
      const stream = client.open(METHODS.telemetry);
      const pubSub = { case: "subscription", value: { group: bound, subscriptions: [{ topic: open }] } };
      stream.write({
        command: { case: "settings", value: { clientType: ClientType.PUSH_CONSUMER, pubSub } },
      });
      await until(() => stream.responses.length > 0);
      for (const topic of ["open", "bound"]) await client.send(topic, "x");
      const codes = [
        Code[stream.responses[0].status.code],
        await client.code("queryRoute", { topic: bound }),
        await client.code("sendMessage", { messages: [message("", "x", {}, { topic: bound })] }),
        await receive("bound", open),
        await receive("open", bound),
      ];
      assert.deepEqual(codes, Array(5).fill(resourceNamespace === "test" ? "FORBIDDEN" : "OK"));
      assert.equal(await client.code("queryRoute", { topic: open }), "OK");
    }
    await assertReported(rmq);
  });
}

grpcTest("remoting clients of another namespace are refused, or else reported", [], async (world) => {
  const rmq = await prepare(world);
  const heartbeat = (group: string, topic: string) =>
    consumerHeartbeat("id", "CONSUME_PASSIVELY", { group, from: "last" }, [subscriptionOf(topic, "*", 1)]);
  for (const ns of ["prod", "test"]) {
    const codeOf = async (request) =>
      (await world.admin.peer.request({ ...request, fields: { ...request.fields, ns, nsd: "true" } }, 60_000))
        .code;
    assert.equal(await codeOf(sendRequest({ topic: "open" })), ResponseCode.SUCCESS);
    for (
      const request of [
        sendRequest({ topic: "bound", properties: { UNIQ_KEY: "7F000001000000000000000000000001" } }),
        sendRequest({ topic: "bound", code: RequestCode.SEND_MESSAGE }),
        pullCommand({ group: "open", topic: "bound" }),
        pullCommand({ group: "bound", topic: "open" }),
        heartbeat("open", "bound"),
        heartbeat("bound", "open"),
      ]
    ) assert.equal(await codeOf(request), ns === "prod" ? ResponseCode.SUCCESS : ResponseCode.NO_PERMISSION);
    assert.equal(await onlineGroup(world.admin, "bound") !== undefined, ns === "prod");
  }
  await assertReported(rmq);
});
