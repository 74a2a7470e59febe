// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemberPorts } from "../../../../../src/broker/replication/controlled/member_ports.ts";
import type { SendRelay } from "../../../../../src/broker/replication/controlled/send_relay.ts";
import { Dispatch } from "../../../../../src/remoting/dispatch.ts";
import { pull, send } from "../../../access/closed_broker.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";

test("a change of role closes a consumer that has used only the fast path, and keeps such a producer", async () => {
  let front: Dispatch | undefined;
  const relay = { isIdle: true, forwardingCopyOf: () => new Dispatch() } as unknown as SendRelay;
  const ports = new MemberPorts(({ dispatch, port }) => {
    front = dispatch;
    return Promise.resolve({ port, close: () => Promise.resolve() });
  }, relay);
  const dispatch = new Dispatch();
  dispatch.handleFast = () => true;
  const port = await ports.listen({ host: "127.0.0.1", port: 1, dispatch }, () => true);
  const [consumer, producer] = [new MemoryConnection(), new MemoryConnection()];
  void consumer.ask(front!, pull("billing", "orders"));
  void producer.ask(front!, send("orders"));
  await port.close();
  assert.deepEqual([consumer.closed, producer.closed], [true, false]);
});

function newPorts() {
  const events: string[] = [];
  const fronts: Dispatch[] = [];
  const relay = {
    isIdle: true,
    forwardingCopyOf: () => new Dispatch(),
    refuseHeld: () => events.push("refuse"),
    handle: (request: { respond(response: object): void }, { serving }: { serving?: Dispatch }) =>
      request.respond({ code: 0, remark: serving === undefined ? "held" : "relayed" }),
  };
  const ports = new MemberPorts(async ({ dispatch, port }) => {
    const own = port || 100 + fronts.push(dispatch);
    return { port: own, close: async () => void events.push(`close ${own}`) };
  }, relay as never);
  const listen = (port: number, isRoleChange: boolean, dispatch = new Dispatch()) =>
    ports.listen({ host: "127.0.0.1", port, dispatch }, () => isRoleChange);
  return { ports, relay, fronts, events, listen };
}

test("a port outlasts a role change, and closes once: with a stop, or with the member", async () => {
  const { ports, fronts, events, listen } = newPorts();
  const [first, second] = [await listen(0, true), await listen(0, true)];
  await Promise.all([first.close(), second.close()]);
  const again = await listen(first.port, false);
  assert.deepEqual([again.port, fronts.length, [...again.connections!], events], [101, 2, [], []]);
  await again.close();
  await ports.close();
  await ports.close();
  assert.deepEqual(events, ["close 101", "refuse", "close 102", "refuse"]);
});

test("between two openings requests go to the relay, and only producers stay connected", async () => {
  const { fronts, listen } = newPorts();
  const port = await listen(0, true);
  const [consumer, both] = [new MemoryConnection(), new MemoryConnection()];
  for (const connection of [consumer, both]) await connection.ask(fronts[0], pull("billing", "orders"));
  assert.equal((await both.ask(fronts[0], send("orders"))).remark, "relayed");
  await port.close();
  assert.deepEqual([consumer.closed, both.closed, (await both.ask(fronts[0], send("orders"))).remark], [
    true,
    false,
    "held",
  ]);
});

test("no send takes the fast path past those that the relay holds", async () => {
  const { relay, fronts, listen } = newPorts();
  const dispatch = new Dispatch();
  dispatch.handleFast = () => assert.fail("it overtakes");
  await listen(0, true, dispatch);
  relay.isIdle = false;
  assert.equal((await new MemoryConnection().ask(fronts[0], send("orders"))).remark, "relayed");
});
