// SPDX-License-Identifier: Apache-2.0
/** `apache.rocketmq.v2.MessagingService`: maps each method to its handler. */
import type { Buffer } from "node:buffer";
import type { Backend } from "../backend.ts";
import type { GrpcCall, Methods } from "../call.ts";
import { keepsFirstRoute, type ServedBackend } from "../forwarding.ts";
import { MessagingService } from "../generated/service_pb.ts";
import { GrpcError } from "../grpc_error.ts";
import { ackMessage } from "./ack.ts";
import { authorize } from "./caller.ts";
import { GrpcEndpoints } from "./cluster.ts";
import type { Context } from "./context.ts";
import { syncLiteSubscription } from "./lite.ts";
import { OpenCalls } from "./open_calls.ts";
import { FastGrpcSends } from "./fast_send.ts";
import { recallMessage } from "./recall.ts";
import { receiveMessage } from "./receive.ts";
import { Renewals } from "./renewals.ts";
import { changeInvisibleDuration, forwardToDeadLetterQueue } from "./retry.ts";
import { queryAssignment, queryRoute } from "./route.ts";
import { sendMessage } from "./send.ts";
import { Sessions } from "./session.ts";
import { respondWithError } from "./status.ts";
import { heartbeat, notifyClientTermination, telemetry } from "./telemetry.ts";
import { Traces } from "./traces.ts";
import { endTransaction } from "./transaction.ts";

type Handler = (context: Context, call: GrpcCall, request: Buffer) => void | Promise<void>;
type MethodName = keyof typeof MessagingService.method;

const MAX_UNAUTHENTICATED_BYTES = 1 << 20;

const unimplemented = (reason: string): Handler => () => {
  throw new GrpcError("UNIMPLEMENTED", reason);
};
/** No Apache release implements these either. */
const pullConsumer = unimplemented(
  "pull consumers are not supported over gRPC; use a simple or push consumer",
);

const HANDLERS: Record<MethodName, Handler> = {
  queryRoute,
  queryAssignment,
  telemetry,
  heartbeat,
  notifyClientTermination,
  sendMessage,
  endTransaction,
  recallMessage,
  receiveMessage,
  ackMessage,
  changeInvisibleDuration,
  forwardMessageToDeadLetterQueue: forwardToDeadLetterQueue,
  pullMessage: pullConsumer,
  updateOffset: pullConsumer,
  getOffset: pullConsumer,
  queryOffset: pullConsumer,
  syncLiteSubscription,
};

/** The calls that only a master can serve. A client may still send them to the member that was master before. */
const FOR_MASTERS: readonly Handler[] = [
  sendMessage,
  receiveMessage,
  ackMessage,
  changeInvisibleDuration,
  forwardToDeadLetterQueue,
];

export function openMessaging(
  broker: ServedBackend,
): { methods: Methods; stop(): void; flushTraces(): Promise<void> } {
  const { forwarding } = broker;
  const sessions = new Sessions();
  const renewals = new Renewals(forwarding?.cluster ?? broker);
  const openCalls = new OpenCalls(broker);
  const { traceTopic, brokerRole } = broker.settings();
  const traces = traceTopic
    ? new Traces(forwarding && brokerRole === "SLAVE" ? forwarding.set : broker)
    : undefined;
  const contextOf = (broker: Backend): Context => {
    const fastSends = broker.local && !traces ? new FastGrpcSends(broker, broker.local) : undefined;
    const cluster = new GrpcEndpoints(broker);
    return { broker, fastSends, sessions, renewals, openCalls, cluster, traces };
  };
  const own = contextOf(broker);
  const ofCluster = forwarding && contextOf(forwarding.cluster);
  const ofMaster = forwarding && brokerRole === "SLAVE" ? contextOf(forwarding.set) : own;
  const methods: Methods = MessagingService.methods.map(({ name, localName, input }) => {
    const handler = HANDLERS[localName as MethodName];
    const usual = FOR_MASTERS.includes(handler) ? ofMaster : own;
    return [`/${MessagingService.typeName}/${name}`, {
      label: localName.replace(/[A-Z]/g, "_$&").toLowerCase(),
      isClientStream: handler === telemetry,
      ...handler === sendMessage && { maxRequestBytes: broker.settings().grpcMaxRequestBytes },
      serve(call, request) {
        try {
          // A send is decoded to learn its topic, which a stranger must not cause for a request of any size.
          if (request.length > MAX_UNAUTHENTICATED_BYTES) authorize(broker, call, input, () => []);
          const context = ofCluster !== undefined && keepsFirstRoute(call) ? ofCluster : usual;
          handler(context, call, request)?.catch((error) => respondWithError(call, error));
        } catch (error) {
          respondWithError(call, error);
        }
      },
    }];
  });
  const flushTraces = async () => await traces?.flush();
  const stop = () => {
    renewals.stop();
    void flushTraces();
  };
  return { methods, stop, flushTraces };
}
