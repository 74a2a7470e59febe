// SPDX-License-Identifier: Apache-2.0
/** One connection sends without waiting for answers. Its messages must be stored in the order of their requests. */
import { Buffer } from "node:buffer";
import { mastersOf } from "../../../../../src/protocol/bodies/topic_route.ts";
import { encodeSendV2, plainSendRequest } from "../../../../../src/protocol/headers/send.ts";
import { encodeProperties } from "../../../../../src/protocol/message/properties.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import type { OutgoingRequest } from "../../../../../src/remoting/command.ts";
import { NameServerApi } from "../../../../../src/requests/name_server_api.ts";
import type { SeededRandom } from "../../../../harness/seeded_random.ts";
import { type Feature, pick } from "../feature.ts";
import { bodyOf, connectionOf, TOPIC } from "../producers.ts";
import { sleep } from "../runtime/process.ts";
import type { World } from "../world.ts";

const SEND_COUNT = 30;
const TIMEOUT_MS = 10_000;

/** Some sends count as retries, which leave the fast path. */
function sendOf(id: number, random: SeededRandom): OutgoingRequest {
  const properties = new Map([["UNIQ_KEY", id.toString(16).padStart(32, "0")], ["KEYS", `k${id}`]]);
  const send = plainSendRequest({
    producerGroup: "pipeline",
    topic: TOPIC,
    newTopicQueueCount: 0,
    queueId: 0,
    bornTimestamp: Date.now(),
    properties: encodeProperties(properties),
  });
  const fields = encodeSendV2({ ...send, reconsumeTimes: random.next() < 0.3 ? 1 : 0 });
  return { code: RequestCode.SEND_MESSAGE_V2, fields, body: Buffer.from(bodyOf(id)) };
}

async function sendAll(world: World, client: RemotingClient, random: SeededRandom): Promise<void> {
  const { model, servers } = world;
  const route = await NameServerApi.at(client, servers.nameServers).topicRoute(TOPIC).catch(() => undefined);
  const master = route && pick(random, mastersOf(route));
  const connection = master && await client.connection(master.address).catch(() => undefined);
  if (master === undefined || connection === undefined) return;
  const maxPauseMs = pick(random, [2, 50, 400]);
  const ids: number[] = [];
  const answers: Promise<void>[] = [];
  while (ids.length < SEND_COUNT && !connection.closed) {
    const id = model.sent({ topic: TOPIC });
    ids.push(id);
    answers.push(
      connection.request(sendOf(id, random), TIMEOUT_MS).then(({ code, fields }) => {
        if (code !== ResponseCode.SUCCESS) return;
        model.acknowledged(id, {
          broker: master.brokerName,
          queueId: 0,
          offset: Number(fields!.queueOffset),
        });
      }, () => {}),
    );
    if (random.next() < 0.5) await sleep(random.between(1, maxPauseMs));
  }
  await Promise.all(answers);
  const stored = ids.map((id) => model.messages[id]).filter(({ place, isErased }) => place && !isErased);
  const at = stored.findIndex(({ place }, index) =>
    index > 0 && place!.offset <= stored[index - 1].place!.offset
  );
  if (at > 0) model.fail("pipeline", `#${stored[at].id} is stored before #${stored[at - 1].id}`);
}

export const pipelines: Feature = {
  name: "pipelines",
  chance: 0.2,
  act(world, random) {
    world.tell(`a connection sends ${SEND_COUNT} messages without waiting for answers`);
    world.work(world.spawn("pipeline", () => {}), async () => {
      const client = new RemotingClient(connectionOf(world));
      await sendAll(world, client, random);
      client.close();
    });
  },
};
