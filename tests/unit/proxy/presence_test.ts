// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { ask } from "../../../src/requests/ask.ts";
import { onlineGroup, producers } from "../../../src/requests/groups.ts";
import { ClientType, Code } from "../../../src/grpc/generated/definition_pb.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { Groups, Registrations } from "../../../src/proxy/registrations.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { METHODS } from "../grpc/client.ts";
import { createTopic, grpcTest } from "../grpc/world.ts";
import { eventually, until } from "../../harness/until.ts";
import { openProxy } from "./open_proxy.ts";

grpcTest("a proxy rejects settings that would make brokers reject its heartbeat", [], async (world) => {
  await createTopic(world.admin, "t");
  const { connect } = await openProxy(world);
  const expression = { expression: Array.from({ length: 5000 }, (_, tag) => tag).join("||") };
  const value = { group: { name: "wide" }, subscriptions: [{ topic: { name: "t" }, expression }] };
  const settings = { clientType: ClientType.PUSH_CONSUMER, pubSub: { case: "subscription", value } };
  const call = connect().open(METHODS.telemetry);
  call.write({ command: { case: "settings", value: settings } });
  await until(() => call.responses.length > 0);
  assert.equal(call.responses[0].status.code, Code.BAD_REQUEST);
  await connect().join("t", "g");
  await eventually(async () => await onlineGroup(world.admin, "g") !== undefined);
});

for (const path of ["directly", "through a proxy"]) {
  grpcTest(
    `a producer that declares no topics is registered ${path}, so a drain waits for it`,
    [],
    async (world) => {
      const { connect } = path === "directly" ? world : await openProxy(world);
      const value = {
        clientType: ClientType.PRODUCER,
        pubSub: { case: "publishing", value: { topics: [] } },
      };
      connect().open(METHODS.telemetry).write({ command: { case: "settings", value } });
      await eventually(async () => (await producers(world.admin)).has("GRPC_PRODUCERS"));
    },
  );
}

grpcTest("a proxy registers more groups than a broker allows on one connection", [], async (world) => {
  const registrations = new Registrations(() => new RemotingClient());
  world.defer(() => registrations.close());
  const registered = async () => {
    const { body } = await ask(world.admin, RequestCode.GET_ALL_PRODUCER_INFO, {});
    return new TextDecoder().decode(body).match(/"topic-\d+"/g)?.length ?? 0;
  };
  for (const [first, count] of [[0, 5000], [4000, 5000], [0, 0]]) {
    const groups = new Groups();
    for (let at = first; at < first + count; at++) groups.producers.add(`topic-${at}`);
    await registrations.update(new Map(count > 0 ? [[world.cluster.broker.address, groups]] : []));
    assert.equal(await registered(), count);
  }
});
