// SPDX-License-Identifier: Apache-2.0
/** Valid frames in random orders, from clients that rarely wait for a response and often vanish. */
import assert from "node:assert/strict";
import process from "node:process";
import rhea from "rhea";
import { ACCEPTED, inTransaction } from "../../../src/amqp/wire/states.ts";
import { Code, describedList } from "../../../src/amqp/wire/values.ts";
import { maxOffset } from "../../../src/requests/offsets.ts";
import { createGroup, createTopic } from "../grpc/world.ts";
import { SeededRandom } from "../../harness/seeded_random.ts";
import { until } from "../../harness/until.ts";
import { encoded, type RawClient, WINDOWS } from "./raw_client.ts";
import { amqpTest, withBodies } from "./world.ts";

const ROUND_COUNT = process.env.RMQ_LONG === "1" ? 100 : 8;
const CLIENT_COUNT = 3;
const [COORDINATOR, PRODUCER, CONSUMER] = [0, 1, 2];
const RELEASED = describedList(Code["amqp:released:list"], []);

class Model {
  /** Received messages that may be acknowledged, and those that must be. */
  readonly maybeGone = new Set<string>();
  readonly gone = new Set<string>();
  /** Sends that are stored together or not at all. */
  readonly units: { bodies: string[]; isConfirmed: boolean }[] = [];
  sentCount = 0;
}

async function converse(client: RawClient, random: SeededRandom, model: Model): Promise<void> {
  await client.producer(COORDINATOR);
  await client.producer(PRODUCER, "out");
  const begin = async () => ({
    id: await client.declare(COORDINATOR),
    sent: [] as string[],
    got: [] as string[],
  });
  let transaction = await begin();
  const accepted: string[] = [];
  const confirmOnClose: Model["units"] = [];
  client.consumer(CONSUMER, "in", 5);
  const roundTrip = async () => {
    client.write("flow", { ...WINDOWS, echo: true });
    await client.next("flow");
  };
  for (let stepCount = random.between(5, 40); stepCount > 0; stepCount--) {
    const step = random.between(0, 9);
    if (step < 3) {
      const at = client.frames.findIndex(({ name }) => name === "transfer");
      if (at < 0) {
        await roundTrip();
        continue;
      }
      const [{ fields, payload }] = client.frames.splice(at, 1);
      const { body } = rhea.message.decode(payload);
      assert.ok(!model.gone.has(body), `${body} came again`);
      const state = [ACCEPTED, inTransaction(transaction.id, ACCEPTED), RELEASED][step];
      client.write("disposition", { role: true, first: fields.delivery_id, settled: true, state });
      if (step === 0) model.maybeGone.add(body), accepted.push(body);
      if (step === 1) transaction.got.push(body);
    } else if (step < 6) {
      const body = `sent ${model.sentCount++}`;
      const unit = { bodies: [body], isConfirmed: false };
      if (step === 3) model.units.push(unit), confirmOnClose.push(unit);
      else transaction.sent.push(body);
      client.transfer(
        PRODUCER,
        encoded({ body }),
        step === 3 ? undefined : inTransaction(transaction.id, ACCEPTED),
      );
    } else if (step === 6) {
      client.write("detach", { handle: CONSUMER, closed: true });
      await client.next("detach");
      client.frames.splice(0, Infinity, ...client.frames.filter(({ name }) => name !== "transfer"));
      client.consumer(CONSUMER, "in", random.between(1, 9));
    } else if (step === 7) {
      await roundTrip();
    } else {
      const isCommit = step === 8;
      const unit = { bodies: transaction.sent, isConfirmed: false };
      if (isCommit) model.units.push(unit), transaction.got.forEach((body) => model.maybeGone.add(body));
      const deliveryId = client.commit(COORDINATOR, transaction.id, !isCommit);
      if (random.between(0, 5) === 0) return void client.socket.destroy();
      assert.equal(await client.outcome(deliveryId), "accepted");
      unit.isConfirmed = true;
      if (isCommit) transaction.got.forEach((body) => model.gone.add(body));
      transaction = await begin();
    }
  }
  const ending = random.between(0, 2);
  if (ending === 0) return void client.socket.destroy();
  if (ending === 1) client.write("end", {});
  await client.write("close", {}).next("close");
  for (const body of accepted) model.gone.add(body);
  for (const unit of confirmOnClose) unit.isConfirmed = true;
}

amqpTest(
  "no order of sends, acknowledgements, commits and closes loses or repeats a message",
  [],
  async ({ admin, connect, raw, metric, metricIs }) => {
    await createTopic(admin, "out", "NORMAL", 1);
    await createGroup(admin, "JMS_in", { retryMaxTimes: 10_000 });
    const inputs = Array.from({ length: ROUND_COUNT * 20 }, (_, at) => `input ${at}`);
    const observer = connect();
    await observer.send("in", ...withBodies(...inputs));
    const model = new Model();
    await Promise.all(Array.from({ length: CLIENT_COUNT }, async (_, seed) => {
      const random = new SeededRandom(seed + 1);
      for (let round = 0; round < ROUND_COUNT; round++) await converse(raw().begin(), random, model);
    }));
    await metricIs(1, "connections");
    await metricIs(1, "links", { role: "producer" });
    await metricIs(0, "buffered_bytes", { direction: "in" });
    assert.ok(model.gone.size > 0 && model.units.length > 0);

    const stored = await (await connect().receive("out")).bodies(await maxOffset(admin, "out", 0));
    const expected = model.units.filter(({ bodies, isConfirmed }) =>
      isConfirmed || stored.includes(bodies[0])
    );
    assert.deepEqual(stored.toSorted(), expected.flatMap(({ bodies }) => bodies).sort());

    const { got } = await observer.receive("in");
    const missing = () =>
      inputs.filter((body) =>
        !model.maybeGone.has(body) && !got.some(({ message }) => message.body === body)
      );
    await until(() => missing().length === 0);
    assert.deepEqual(got.filter(({ message }) => model.gone.has(message.body)), []);
    assert.equal(await metric("worker_failures_total"), 0);
  },
);
