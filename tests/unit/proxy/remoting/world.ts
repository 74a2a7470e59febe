// SPDX-License-Identifier: Apache-2.0
import { adminPeer } from "../../../../src/requests/ask.ts";
import { consumerHeartbeat } from "../../../../src/requests/heartbeats.ts";
import { subscriptionOf } from "../../../../src/requests/subscription.ts";
import { decodeConsumerList } from "../../../../src/protocol/bodies/consumer_list.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import { createTopic, ROOT } from "../../grpc/world.ts";
import { startTestCluster } from "../../../harness/cluster.ts";
import { pullCommand, sendRequest } from "../../../harness/requests.ts";
import { openProxy } from "../open_proxy.ts";

export const PATIENCE_MS = 60_000;

/** A proxy with a port for remoting clients. */
export async function openPort(world, ...pairs) {
  const { proxy } = await openProxy(world, "remotingListenPort=0", ...pairs);
  const address = `127.0.0.1:${proxy.remotingPort}`;
  return { proxy, address, connect: (options = {}) => connect(world, address, options) };
}

/** One connection. */
export function connect({ defer }, address, options = {}) {
  const client = new RemotingClient(options);
  defer(() => client.close());
  const ask = (request) => client.request(address, request, PATIENCE_MS);
  return {
    ask,
    close: () => client.close(),
    connection: () => client.connection(address),
    send: (topic, brokerName = "broker-a", sending = {}) => ask(sendTo(topic, brokerName, sending)),
    /** Waits for messages, subscribed to all tags. */
    pull: (topic, group, header = {}) =>
      ask(pullCommand({
        topic,
        group,
        header: {
          bname: "broker-a",
          sysFlag: "6",
          subscription: "*",
          suspendTimeoutMillis: "50000",
          ...header,
        },
      })),
    /** Once this has a response, the broker has seen the earlier requests of the connection. */
    maxOffset: (topic, bname = "broker-a") =>
      ask({ code: RequestCode.GET_MAX_OFFSET, fields: { topic, queueId: "0", bname } }),
    join: (clientId, group, topic) =>
      ask(
        consumerHeartbeat(clientId, "CONSUME_PASSIVELY", { group, from: "first" }, [
          subscriptionOf(topic, "*", 1),
        ]),
      ),
    async members(consumerGroup) {
      const { code, body } = await ask({
        code: RequestCode.GET_CONSUMER_LIST_BY_GROUP,
        fields: { consumerGroup },
      });
      return code === 0 ? decodeConsumerList(body).sort().join() : "";
    },
  };
}

export function sendTo(topic, brokerName, sending = {}) {
  return sendRequest({ topic, ...sending, header: { n: brokerName, ...sending.header } });
}

/** Gives the world a second broker, and both the topic `t` with two queues. */
export async function addBroker({ cluster, admin, defer }, ...pairs) {
  const second = await startTestCluster(
    "brokerName=broker-b",
    `namesrvAddr=${cluster.nameServer.address}`,
    ...pairs,
  );
  defer(() => second.stop());
  for (const one of [admin, adminOf({ defer }, second)]) await createTopic(one, "t", "NORMAL", 2);
  return second;
}

export function adminOf({ defer }, { broker }) {
  const remoting = new RemotingClient({ credentials: ROOT });
  defer(() => remoting.close());
  return adminPeer(remoting, broker.address, PATIENCE_MS);
}
