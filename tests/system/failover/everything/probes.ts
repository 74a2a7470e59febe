// SPDX-License-Identifier: Apache-2.0
/** Tries whether a member serves a user, through each of its ports. */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import mqtt from "mqtt";
import rhea from "rhea";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import type { OutgoingRequest } from "../../../../src/remoting/command.ts";
import { message, sign, TestClient } from "../../../unit/grpc/client.ts";
import { pullCommand, sendRequest } from "../../../harness/requests.ts";
import { GUEST_GROUP, GUEST_PASSWORD, GUEST_TOPIC } from "./administrator.ts";
import type { Member, Stage } from "./stage.ts";

const TIMEOUT_MS = 2000;

interface Attempt {
  readonly isServed: Promise<boolean>;
  close(): void;
}

type Way = (stage: Stage, member: Member, user: string) => Attempt;

function remoting(request: OutgoingRequest, servedCodes: readonly number[]): Way {
  return (stage, member, accessKey) => {
    const credentials = { accessKey, secretKey: GUEST_PASSWORD };
    const client = new RemotingClient({ credentials, tls: { trustCertPath: stage.authorityPath } });
    const answer = client.request(stage.serverOf(member).address, request, TIMEOUT_MS);
    return { isServed: answer.then(({ code }) => servedCodes.includes(code)), close: () => client.close() };
  };
}

const { code, fields, body } = sendRequest({ topic: GUEST_TOPIC });

const WAYS: Record<string, Way> = {
  "a remoting send": remoting({ code, fields, body: body! }, [ResponseCode.SUCCESS]),
  "a remoting pull": remoting(
    pullCommand({ group: GUEST_GROUP, topic: GUEST_TOPIC, header: { maxMsgNums: "1", subscription: "*" } }),
    [ResponseCode.SUCCESS, ResponseCode.PULL_NOT_FOUND],
  ),
  "a gRPC send"(_stage, { ip, ports }, user) {
    const client = sign(new TestClient(`https://${ip}:${ports.grpc}`), user, GUEST_PASSWORD);
    const answer = client.code("sendMessage", { messages: [message(GUEST_TOPIC, "hello")] });
    return { isServed: answer.then((code) => code === "OK"), close: () => client.close() };
  },
  "an MQTT publish"(stage, { ip, ports }, username) {
    const client = mqtt.connect(`mqtts://${ip}:${ports.mqtt}`, {
      ca: readFileSync(stage.authorityPath),
      username,
      password: GUEST_PASSWORD,
      protocolVersion: 5,
      reconnectPeriod: 0,
    });
    const isServed = new Promise<boolean>((resolve) => {
      client.on("error", () => resolve(false)).on("close", () => resolve(false));
      client.on(
        "connect",
        () => client.publish(GUEST_TOPIC, "hello", { qos: 1 }, (error) => resolve(!error)),
      );
    });
    return { isServed, close: () => client.end(true) };
  },
  "an AMQP send"(stage, { ip, ports }, username) {
    const container = rhea.create_container().on("error", () => {}).on("disconnected", () => {});
    const connection = container.connect({
      transport: "tls",
      host: ip,
      port: ports.amqp,
      servername: "",
      ca: readFileSync(stage.authorityPath),
      username,
      password: GUEST_PASSWORD,
      reconnect: false,
    });
    const sender = connection.open_sender(GUEST_TOPIC);
    sender.once("sendable", () => sender.send({ body: "hello" }));
    const refusals = ["disconnected", "connection_error", "sender_error", "rejected"];
    const isServed = Promise.race([
      once(container, "accepted").then(() => true),
      ...refusals.map((event) => once(container, event).then(() => false)),
    ]);
    return { isServed, close: () => connection.socket?.destroy() };
  },
};

export const WAY_NAMES = Object.keys(WAYS);

export async function probe(stage: Stage, member: Member, user: string, way: string): Promise<boolean> {
  const startMs = Date.now();
  const attempt = WAYS[way](stage, member, user);
  const isServed = await Promise.race([attempt.isServed.catch(() => false), setTimeout(TIMEOUT_MS, false)]);
  attempt.close();
  stage.history.add({ type: "probe", user, member: member.name, way, startMs, isServed });
  return isServed;
}
