// SPDX-License-Identifier: Apache-2.0
/** gRPC and JMS. Each has a group that reads the common topic, and a producer that sends to it. */
import type { SeededRandom } from "../../../../harness/seeded_random.ts";
import { LEASE_MS } from "../clients/application.ts";
import { GRPC_PORT, sendByGrpc } from "../clients/grpc.ts";
import { AMQP_PORT, sendByJms } from "../clients/jms.ts";
import type { Feature } from "../feature.ts";
import { Group } from "../group.ts";
import { bodyOf, idsText, parseBody, TOPIC } from "../producers.ts";
import type { World } from "../world.ts";

function sending(producer: string, send: typeof sendByGrpc) {
  return (world: World, random: SeededRandom) => {
    const { model } = world;
    const ids = Array.from({ length: random.between(1, 6) }, () => model.sent({ topic: TOPIC }));
    const onStored = (body: string) => model.acknowledged(parseBody(body).id);
    world.tell(`${idsText(ids)}: sent by ${producer}`);
    world.work(world.spawn(producer, () => {}), () => send(world, ids.map((id) => bodyOf(id)), onStored));
  };
}

export const PROTOCOLS: Feature[] = [{
  name: "grpc",
  chance: 0.25,
  weight: 2,
  keys: [`grpcServerPort=${GRPC_PORT}`, `minInvisibleTimeMillsForRecv=${LEASE_MS}`],
  setUp: (world) => new Group(world, "grpc", "grpc").create(),
  act: sending("grpc-producer", sendByGrpc),
}, {
  name: "jms",
  chance: 0.25,
  weight: 2,
  keys: [`amqpPort=${AMQP_PORT}`, `amqpInvisibleTimeMs=${LEASE_MS}`],
  setUp: (world) => new Group(world, `JMS_${TOPIC}`, "jms").create(),
  act: sending("jms-producer", sendByJms),
}];
