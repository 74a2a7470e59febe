// SPDX-License-Identifier: Apache-2.0
/** The public API of the TypeScript client. Its exports stay backward compatible. */
export { Producer, type ProducerOptions } from "./producer.ts";
export type { OutgoingMessage, SendResult } from "./outgoing_message.ts";
export type { Decide, Decision } from "./transactions.ts";
export type { Reply } from "./replies.ts";
export { SimpleConsumer } from "./simple/simple_consumer.ts";
export type { SimpleConsumerOptions } from "./simple/options.ts";
export type { Message } from "./simple/delivery.ts";
export { LeaseLostError } from "./simple/lease.ts";
export { Consumer, type ConsumerOptions } from "./consumer.ts";
export { PopConsumer, type PopConsumerOptions } from "./pop_consumer.ts";
export type { ReceivedMessage } from "../requests/received_message.ts";
export { AdminApi } from "./admin_api.ts";
export { NameServerApi } from "../requests/name_server_api.ts";
export type { ClientEvents } from "./events.ts";
export type { ClientTls } from "../base/tls/connect.ts";
export type { Credentials } from "../remoting/signature.ts";
export { ResponseError, ResponseError as RemotingError } from "../protocol/response_error.ts";
export { RemotingIoError } from "../remoting/errors.ts";
