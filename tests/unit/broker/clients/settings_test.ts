// SPDX-License-Identifier: Apache-2.0
/** What the keys for the assignment of queues do. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startNameServer } from "../../../../src/namesrv/name_server.ts";
import { encodeJson } from "../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { withDirectory } from "../../config/temp_directory.ts";
import { createTopic } from "../../grpc/world.ts";
import { type ConfiguredBroker, withBroker } from "../../../harness/configured_broker.ts";
import { nameServerSettingsOf } from "../../../harness/name_server_settings.ts";

/** The queue ids that the first of four consumers gets, of a topic with four queues. */
async function assignedQueueIds(broker: ConfiguredBroker): Promise<number[]> {
  await createTopic(broker.admin, "T", "NORMAL", 4);
  for (const clientId of ["c1", "c2", "c3", "c4"]) await broker.join(clientId);
  const body = encodeJson({ topic: "T", consumerGroup: "G", clientId: "c1", strategyName: "AVG" });
  const answer = await broker.text({ code: RequestCode.QUERY_ASSIGNMENT, body });
  return [...answer.matchAll(/"queueId":(-?\d+)/g)].map(([, id]) => Number(id));
}

/** The broker takes a topic's queues from its route, so it needs a name server. */
function expectAssignment(pairs: string[], expected: number[]): Promise<void> {
  return withDirectory(async (directory) => {
    const nameServer = await startNameServer(nameServerSettingsOf(directory));
    await withBroker([`namesrvAddr=${nameServer.address}`, ...pairs], async (broker) => {
      assert.deepEqual(await assignedQueueIds(broker), expected);
    }).finally(() => nameServer.stop());
  });
}

test("without the broker's balancing, a consumer gets every queue", () =>
  expectAssignment(["serverLoadBalancerEnable=false"], [0, 1, 2, 3]));

test("a POP consumer shares the queues of the configured number of others", () =>
  expectAssignment(["defaultMessageRequestMode=POP", "defaultPopShareQueueNum=1"], [0, 1]));
