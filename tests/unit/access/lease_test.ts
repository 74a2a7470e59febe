// SPDX-License-Identifier: Apache-2.0
/** A slave without its access lease, on the ports of JMS and gRPC. */
import assert from "node:assert/strict";
import { amqpTest } from "../amqp/world.ts";
import { sign, TestClient } from "../grpc/client.ts";
import { CLOSED, passwordOf } from "./closed_broker.ts";

const SLAVE = [...CLOSED, "brokerRole=SLAVE", "brokerId=1", "grpcServerPort=0"];
const LOGIN = { username: "root", password: passwordOf("root") };

amqpTest(
  "a member that is out of touch turns clients away without saying that their password is wrong",
  [...SLAVE, "accessLeaseTime=30000"],
  async ({ cluster: { broker }, connect, defer }) => {
    assert.equal(await connect(LOGIN).ended, "");

    const grpc = sign(new TestClient(`http://${broker.grpcAddress}`), LOGIN.username, LOGIN.password);
    defer(() => grpc.close());
    const { status } = await grpc.call("queryRoute", { topic: { name: "t" } });
    assert.match(`${status.code} ${status.message}`, /^50001 this broker is out of touch/);
  },
);

amqpTest("a classic slave needs no lease unless it is configured", SLAVE, async ({ connect }) => {
  const { connection, ended } = connect(LOGIN);
  const opened = new Promise((resolve) => connection.on("connection_open", () => resolve("open")));
  assert.equal(await Promise.race([opened, ended]), "open");
});
