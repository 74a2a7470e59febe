// SPDX-License-Identifier: Apache-2.0
/** Sends a message with the official Node.js client over TLS, and receives it. */
const { Producer, SimpleConsumer } = require("rocketmq-client-nodejs");

const [endpoints, accessKey, accessSecret, body] = process.argv.slice(2);
const options = {
  endpoints,
  namespace: "",
  sslEnabled: true,
  requestTimeout: 30_000,
  sessionCredentials: { accessKey, accessSecret },
};

async function main() {
  const producer = new Producer(options);
  const consumer = new SimpleConsumer({
    ...options,
    consumerGroup: "billing",
    subscriptions: new Map([["bills", "*"]]),
  });
  await Promise.all([producer.startup(), consumer.startup()]);
  await producer.send({ topic: "bills", body: Buffer.from(body) });
  while (true) {
    for (const message of await consumer.receive()) {
      await consumer.ack(message);
      console.log(`got ${message.body}`);
    }
  }
}

main();
