// SPDX-License-Identifier: Apache-2.0
/** When a server signs for its clients, and that no protocol has another way to. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { DelegatingClient, type Lender, Waivers } from "../../../src/access/lending.ts";
import { Dispatch } from "../../../src/remoting/dispatch.ts";
import { RemotingServer } from "../../../src/remoting/server.ts";
import { ManualClock } from "../../harness/manual_clock.ts";

const SRC = fileURLToPath(new URL("../../../src", import.meta.url));

function filesWith(pattern: RegExp): string[] {
  return readdirSync(SRC, { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".ts") && pattern.test(readFileSync(join(SRC, file), "utf8"))).sort();
}

test("a waiver stops the signing for its own port and for the broker's features, for three minutes", () => {
  const requests = {
    remoting: "310",
    grpc: "apache.rocketmq.v2.SendMessageRequest",
    mqtt: "mqtt",
    amqp: "amqp",
  };
  for (const [port, request] of Object.entries(requests)) {
    const clock = new ManualClock();
    const waivers = new Waivers(clock);
    const stopped = () =>
      (["remoting", "grpc", "mqtt", "amqp", "any"] as const).filter((one) => waivers.hasRecent(one));
    assert.deepEqual(stopped(), []);
    waivers.note(request);
    clock.advance(180_000);
    assert.deepEqual(stopped(), [port, "any"]);
    clock.advance(1);
    assert.deepEqual(stopped(), []);
  }
});

test("the servers of gRPC, MQTT and JMS reach other brokers only through a delegating client", () => {
  const ownRequests = filesWith(/remoting\/client\.ts|\baskBroker\b/).filter((file) =>
    /^(grpc|mqtt|amqp)\//.test(file)
  );
  // It asks for the addresses of gRPC ports, and for nothing that a client names.
  assert.deepEqual(ownRequests, ["grpc/backend.ts"]);
  assert.deepEqual(filesWith(/\bmaySign\b/), ["access/lending.ts", "remoting/client.ts"]);
});

test("a delegating client signs only while access control is open and vouches for its port", async () => {
  const signers: (string | undefined)[] = [];
  const dispatch = new Dispatch(
    new Map([[1, ({ fields }) => (signers.push(fields?.AccessKey), { code: 0 })]]),
  );
  const server = await RemotingServer.listen({ dispatch, host: "127.0.0.1", port: 0 });
  let lender: Lender | undefined;
  const client = new DelegatingClient("mqtt", () => lender, {
    credentials: { accessKey: "inner", secretKey: "secret" },
  });
  for (const port of [undefined, "grpc", "mqtt"]) {
    lender = port === undefined ? undefined : { mayLend: (asked) => asked === port };
    await client.request(`127.0.0.1:${server.port}`, { code: 1 }, 60_000);
  }
  await client.close();
  await server.close();
  assert.deepEqual(signers, [undefined, undefined, "inner"]);
});
