// SPDX-License-Identifier: Apache-2.0
/** The connections between masters: a member's stand-in, and a relayed client. The test plays the other master. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import * as mqtt from "mqtt-packet";
import { Relay } from "../../../../src/mqtt/cluster/relay.ts";
import { RemoteShareClient, ShareRefusal } from "../../../../src/mqtt/cluster/remote_share_client.ts";
import { turns } from "../../../harness/until.ts";
import { recorder } from "./parts.ts";

const V5 = { protocolVersion: 5 };

class FakeSocket extends EventEmitter {
  readonly writable = true;
  readonly packets: mqtt.Packet[] = [];
  state: "reading" | "paused" | "ended" | "destroyed" = "reading";
  readonly #parser = mqtt.parser(V5).on("packet", (packet) => this.packets.push(packet));

  write(bytes: Buffer): boolean {
    this.#parser.parse(Buffer.from(bytes));
    return true;
  }

  pause(): void {
    this.state = "paused";
  }

  resume(): void {
    if (this.state === "paused") this.state = "reading";
  }

  end(): void {
    if (this.state !== "destroyed") this.state = "ended";
  }

  destroy(): void {
    this.state = "destroyed";
    this.emit("close");
  }

  receive(...packets: object[]): void {
    this.emit("data", Buffer.concat(packets.map((packet) => mqtt.generate(packet as mqtt.Packet, V5))));
  }

  async sent(): Promise<string> {
    await turns(2);
    return this.packets.splice(0).map(({ cmd, messageId = "" }) => `${cmd} ${messageId}`.trim()).join();
  }
}

const publish = (messageId: number, more = {}) => ({
  cmd: "publish",
  topic: "t",
  payload: "",
  qos: 1,
  messageId,
  ...more,
});

function newClient(packetIds = new Map<number, number>()) {
  const { clock, note, taken } = recorder();
  const socket = new FakeSocket();
  const acks: (() => void)[] = [];
  const outbox = {
    hasRoom: true,
    receiveMaximum: 20,
    addSource: () => note("add"),
    removeSource: () => note("remove"),
    mayReceive: ({ topic = "" }) => topic !== "secret",
    passOn({ packetId = 0 }, _: number, formerId: number | undefined, onAck: () => void) {
      note("pass", packetId, ...formerId ? ["as", formerId] : []);
      acks.push(onAck);
      return packetId && 100 + packetId;
    },
  };
  const wanted = {
    clientId: "$member/x",
    expirySeconds: 60,
    text: "$share/g/t",
    options: { qos: 1, retainAsPublished: true },
    packetIds,
  };
  const client = new RemoteShareClient(
    clock,
    socket as never,
    outbox as never,
    wanted as never,
    () => note("joined"),
  );
  return { client, socket, outbox, clock, acks, packetIds, taken: () => taken().join() };
}

test("a stand-in resumes its session, subscribes as its member did, and acknowledges only after it", async () => {
  const { client, socket, acks, packetIds, taken } = newClient();
  await turns(2);
  const [{ clean, properties }, { subscriptions: [{ topic, qos, rap }] }] = socket.packets.splice(0) as [
    mqtt.IConnectPacket,
    mqtt.ISubscribePacket,
  ];
  assert.deepEqual([clean, { ...properties }, topic, qos, rap], [
    false,
    { sessionExpiryInterval: 60, receiveMaximum: 20 },
    "$share/g/t",
    1,
    true,
  ]);
  socket.receive({ cmd: "connack", reasonCode: 0 }, { cmd: "pingresp" });
  assert.equal(taken(), "add");
  socket.receive(
    { cmd: "suback", messageId: 1, granted: [1] },
    publish(1),
    publish(2),
    publish(0, { qos: 0 }),
  );
  assert.deepEqual([taken(), await socket.sent()], ["joined,joined,pass 1,joined,pass 2,joined,pass 0", ""]);
  acks[0]();
  assert.equal(await socket.sent(), "puback 1");
  client.close();
  acks[1]();
  socket.receive(publish(3));
  assert.deepEqual([socket.state, await socket.sent(), [...packetIds]], ["ended", "", [[2, 102]]]);
  socket.destroy();
  await client.ended;
  assert.equal(taken(), "remove");
});

test("a repeated message keeps its packet id, and ids that the share has not repeated are dropped", () => {
  const { socket, packetIds, taken } = newClient(new Map([[1, 51], [2, 52], [3, 53]]));
  socket.receive(publish(1, { dup: true }), publish(9, { dup: true }), publish(2), publish(3, { dup: true }));
  assert.equal(taken().replaceAll(",joined", ""), "add,pass 1 as 51,pass 9,pass 2,pass 3");
  const other = newClient(new Map([[1, 51]]));
  other.socket.receive(publish(2));
  assert.deepEqual([packetIds.size, [...other.packetIds.keys()]], [4, [2]]);
});

test("a stand-in reads only while its member has room, and gives up on a silent master only while it reads", async () => {
  const { client, socket, outbox, clock, taken } = newClient();
  clock.advance(15_000);
  outbox.hasRoom = false;
  socket.receive(publish(1), publish(2));
  clock.advance(50_000);
  assert.deepEqual([socket.state, taken(), (await socket.sent()).match(/pingreq/g)!.length], [
    "paused",
    "add,joined",
    13,
  ]);
  outbox.hasRoom = true;
  client.pump();
  clock.advance(19_999);
  assert.deepEqual([socket.state, taken()], ["reading", "pass 1,joined,pass 2"]);
  clock.advance(1);
  assert.equal(socket.state, "destroyed");
});

test("only an answer that won't pass by itself refuses the member", async () => {
  const endOf = (packet: object) => {
    const { client, socket } = newClient();
    socket.receive(packet);
    assert.equal(socket.state, "ended");
    socket.destroy();
    return client.ended.catch((error) => error instanceof ShareRefusal ? error.reason : error.message);
  };
  const connack = (reasonCode: number) => ({ cmd: "connack", reasonCode });
  const suback = (code: number) => ({ cmd: "suback", messageId: 1, granted: [code] });
  assert.deepEqual(
    await Promise.all(
      [
        connack(0x86),
        suback(0x87),
        suback(0x8f),
        suback(0x97),
        suback(0x80),
        connack(0xf0),
        publish(1, { topic: "secret" }),
      ].map(endOf),
    ),
    [
      "not_authorized",
      "not_authorized",
      "topic_filter_invalid",
      "quota_exceeded",
      "the master that has the share answers unspecified",
      "the master that has the share answers 240",
      "it may not receive secret",
    ],
  );
});

test("a relay passes bytes both ways, as fast as the client takes them, and ends with either side", async () => {
  const { clock, note, taken } = recorder();
  const socket = new FakeSocket();
  const client = {
    isOpen: true,
    output: { hasRoom: true, write: ({ length = 0 }) => note(length) },
    close: () => note("close"),
  };
  const relay = new Relay(client as never, socket as never);
  const stateAfterData = (
    hasRoom: boolean,
  ) => (client.output.hasRoom = hasRoom, socket.receive({ cmd: "pingresp" }), socket.state);
  assert.deepEqual([stateAfterData(true), stateAfterData(false), relay.onRoom(), socket.state], [
    "reading",
    "paused",
    undefined,
    "reading",
  ]);
  relay.send({ bytes: Buffer.of(0xff, 0xc0, 0, 0xff), start: 1, end: 3 } as never);
  assert.deepEqual([relay.hasRoom, await socket.sent()], [true, "pingreq"]);
  client.isOpen = false;
  stateAfterData(true);
  relay.close(clock);
  clock.advance(10_000);
  assert.deepEqual([socket.state, taken()], ["destroyed", ["2", "2", "close"]]);
});

test("a member that leaves tells its expiry once, and leaves no timer", async () => {
  const { client, socket, clock, taken } = newClient();
  await socket.sent();
  client.disconnect(90);
  client.disconnect(10);
  await turns(2);
  const packets = socket.packets as mqtt.IDisconnectPacket[];
  assert.deepEqual(packets.map(({ cmd, properties }) => [cmd, properties!.sessionExpiryInterval]), [[
    "disconnect",
    90,
  ]]);
  assert.deepEqual([socket.state, taken()], ["ended", "add,remove"]);
  socket.destroy();
  clock.advance(2000);
  assert.equal(clock.timerCount, 0);
});

test("a connection that the other master closes gives the member no more messages", async () => {
  const { client, socket, outbox, taken } = newClient();
  outbox.hasRoom = false;
  socket.receive(publish(1));
  socket.destroy();
  await client.ended;
  outbox.hasRoom = true;
  client.pump();
  assert.equal(taken(), "add,joined,remove");
});
