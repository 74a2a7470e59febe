// SPDX-License-Identifier: Apache-2.0
/**
 * Static topics: a fixed number of logical queues, each a chain of physical queues on one or more brokers. This
 * layer translates requests for a logical queue into requests for physical queues, which the ordinary handlers of
 * this broker or another one serve.
 */
import { getLogger } from "@logtape/logtape";
import { sleep } from "../../../base/loop/clock.ts";
import type { MappingItem, TopicQueueMapping } from "../../../protocol/bodies/topic_queue_mapping.ts";
import { type Fields, int, long, text } from "../../../protocol/header.ts";
import { offsetResponse, searchOffsetRequest } from "../../../protocol/headers/offset.ts";
import { type PullRequest, pullRequest } from "../../../protocol/headers/pull.ts";
import { PullSysFlag } from "../../../protocol/message/sys_flag.ts";
import type { SubscriptionData } from "../../../protocol/bodies/subscription_data.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import { Version } from "../../../protocol/version.ts";
import type { Response } from "../../../remoting/command.ts";
import { errorResponse } from "../../../remoting/dispatch.ts";
import { type Handler, type HandlerTable, LATER, Request } from "../../../remoting/request.ts";
import { commitLogical, committedOffset, maxOffset, offsetByTime, start } from "./logical_offsets.ts";
import { pullLogical } from "./logical_pull.ts";
import { type AskPhysical, logicalOffset, LogicalQueue } from "./logical_queue.ts";
import type { Mappings } from "./mappings.ts";
import { OtherBrokers, type OtherBrokersOptions } from "./other_brokers.ts";

const logger = getLogger(["rmq", "broker"]);

/** How long a consumer waits at the end of a physical queue whose successor can't be read yet. */
const PAUSE_MS = 1000;

export interface StaticTopicsOptions extends OtherBrokersOptions {
  topics: { readonly mappings: Mappings; touch(): void };
  isSlave: boolean;
  /** A member's own filter, while the members of its group differ. */
  filterOf?:
    | ((group: string, connectionId: number, topic: string) => SubscriptionData | undefined)
    | undefined;
}

/** The names of the fields that address a queue. */
const NAMES = { topic: "topic", queueId: "queueId", brokerName: "bname" };
const SHORT_NAMES = { topic: "b", queueId: "e", brokerName: "n" };

const SENDS: readonly number[] = [
  RequestCode.SEND_MESSAGE,
  RequestCode.SEND_MESSAGE_V2,
  RequestCode.SEND_BATCH_MESSAGE,
];

type Translation = (queue: LogicalQueue, request: Request) => Promise<Response>;

export class StaticTopics {
  readonly #options: StaticTopicsOptions;
  readonly #others: OtherBrokers;

  constructor(options: StaticTopicsOptions) {
    this.#options = options;
    this.#others = new OtherBrokers(options);
  }

  /** Puts the translation in front of the handlers for physical queues. */
  translating(handlers: HandlerTable): Map<number, Handler> {
    const table = new Map(handlers);
    const { mappings } = this.#options.topics;
    for (const [code, translate] of [...this.#translations(), ...SENDS.map((code) => [code] as const)]) {
      const physical = handlers.get(code)!;
      const names = translate === undefined && code !== RequestCode.SEND_MESSAGE ? SHORT_NAMES : NAMES;
      table.set(code, (request) => {
        const mapping = mappings.get(request.fields?.[names.topic] ?? "");
        if (mapping === undefined || !isLogical(request, names.brokerName)) return physical(request);
        const logicalId = int.read(request.fields![names.queueId], "queueId");
        if (translate === undefined) return send(mapping, logicalId, request, names.queueId, physical);
        const ask = this.#asking(mapping, request, handlers);
        return translate(new LogicalQueue(historyOf(mapping, logicalId), ask), request);
      });
    }
    return table;
  }

  /**
   * Forgets the oldest physical queue of each logical queue once its messages have expired, so that its broker
   * is not needed any more. Never rejects. [RMQ TopicQueueMappingCleanService]
   */
  async trim(): Promise<void> {
    const { topics } = this.#options;
    for (const [topic, { hostedQueues, bname }] of topics.mappings.all) {
      for (const [logicalId, history] of hostedQueues) {
        const queue = new LogicalQueue(history, (...asked) => this.#others.ask(topic, ...asked));
        if (queue.leader?.bname !== bname || queue.items.length < 2) continue;
        try {
          if (!await hasExpired(queue, history[0])) continue;
          const now = topics.mappings.get(topic);
          if (now?.hostedQueues.get(logicalId) !== history) continue;
          const trimmed = new Map(now.hostedQueues).set(logicalId, history.slice(1));
          topics.mappings.set(topic, { ...now, hostedQueues: trimmed });
          topics.touch();
        } catch (error) {
          logger.warn("{topic}, logical queue {logicalId}: can't check its oldest messages: {error}", {
            topic,
            logicalId,
            error: String(error),
          });
        }
      }
    }
  }

  /** Another broker can't tell which member a forwarded pull is from, so the pull names that member's filter. */
  #pullOf({ fields, connection }: Request): PullRequest {
    const pull = pullRequest.decode(fields);
    const own = this.#options.filterOf?.(pull.consumerGroup, connection.id, pull.topic);
    if (own === undefined || (pull.sysFlag & PullSysFlag.SUBSCRIPTION) !== 0) return pull;
    const { subString: subscription, expressionType } = own;
    return { ...pull, sysFlag: pull.sysFlag | PullSysFlag.SUBSCRIPTION, subscription, expressionType };
  }

  #translations(): [number, Translation][] {
    const pull: Translation = (queue, request) =>
      pullLogical(queue, request.code, this.#pullOf(request), () => {
        request.release();
        return sleep(this.#options.clock, PAUSE_MS);
      });
    const groupOf = ({ fields }: Request) => text.read(fields!.consumerGroup, "consumerGroup");
    return [
      [RequestCode.PULL_MESSAGE, pull],
      [RequestCode.LITE_PULL_MESSAGE, pull],
      [RequestCode.QUERY_CONSUMER_OFFSET, async (queue, request) => {
        const { setZeroIfNotFound = "true" } = request.fields!;
        return found(await committedOffset(queue, groupOf(request), { setZeroIfNotFound }));
      }],
      [
        RequestCode.UPDATE_CONSUMER_OFFSET,
        (queue, request) =>
          commitLogical(queue, groupOf(request), long.read(request.fields!.commitOffset, "commitOffset")),
      ],
      [RequestCode.SEARCH_OFFSET_BY_TIMESTAMP, async (queue, { fields }) => {
        const { timestamp, boundaryType } = searchOffsetRequest.decode(fields);
        return found(await offsetByTime(queue, timestamp, boundaryType?.toUpperCase() === "UPPER"));
      }],
      [RequestCode.GET_MAX_OFFSET, async (queue) => found(await maxOffset(queue))],
      [RequestCode.GET_MIN_OFFSET, async (queue) => found((await start(queue)).offset)],
      [
        RequestCode.GET_EARLIEST_MSG_STORETIME,
        async (queue, { code }) => queue.call((await start(queue)).item, code),
      ],
    ];
  }

  #asking({ topic, bname }: TopicQueueMapping, request: Request, handlers: HandlerTable): AskPhysical {
    const { isSlave } = this.#options;
    return async (item, code, given) => {
      if (item.bname !== bname) return await this.#others.ask(topic, item, code, given);
      const fields = { ...given, topic, queueId: String(item.queueId) };
      return { ...await serveHere(handlers.get(code)!, request, code, fields), isFromSlave: isSlave };
    };
  }
}

/**
 * Only Java clients from 5.0 on know logical queues, and they name a broker in each request. Other clients take
 * the physical queues from the route. Brokers set `lo=false` when they forward a request.
 */
function isLogical({ fields, command }: Request, brokerField: string): boolean {
  if (fields!.lo !== undefined) return fields!.lo.toLowerCase() === "true";
  return command.version >= Version.V5_0_0 && fields![brokerField] !== undefined;
}

/** @throws ResponseError NOT_LEADER_FOR_QUEUE */
function historyOf(
  { topic, bname, hostedQueues }: TopicQueueMapping,
  logicalId: number,
): readonly MappingItem[] {
  const history = hostedQueues.get(logicalId);
  if (history?.at(-1)?.bname === bname) return history;
  throw new ResponseError(
    ResponseCode.NOT_LEADER_FOR_QUEUE,
    `${bname} does not lead queue ${logicalId} of the static topic ${topic}; it may have moved`,
  );
}

/** The message is appended before this returns, so that the sends of a connection keep their order. */
async function send(
  mapping: TopicQueueMapping,
  logicalId: number,
  request: Request,
  queueField: string,
  handler: Handler,
): Promise<Response> {
  if (logicalId < 0) {
    const led = [...mapping.hostedQueues].filter(([, items]) => items.at(-1)?.bname === mapping.bname);
    logicalId = led[Math.floor(Math.random() * led.length)]?.[0] ?? logicalId;
  }
  const leader = historyOf(mapping, logicalId).at(-1)!;
  const fields = { ...request.fields, [queueField]: String(leader.queueId) };
  const response = await serveHere(handler, request, request.code, fields);
  const stored = response.fields?.queueOffset;
  if (stored === undefined) return response;
  const queueOffset = String(leader.logicOffset < 0 ? -1 : logicalOffset(leader, Number(stored)));
  return { ...response, fields: { ...response.fields, queueId: String(logicalId), queueOffset } };
}

async function hasExpired(queue: LogicalQueue, item: MappingItem): Promise<boolean> {
  const { isFromSlave, fields } = await queue.ask(item, RequestCode.GET_MAX_OFFSET);
  return !isFromSlave &&
    offsetResponse.decode(fields ?? null).offset <= await queue.offsetOf(item, RequestCode.GET_MIN_OFFSET);
}

function found(offset: number): Response {
  return { code: ResponseCode.SUCCESS, fields: offsetResponse.encode({ offset }) };
}

/** Runs a handler on behalf of `outer`, with the same connection and body. Errors become responses. */
function serveHere(handler: Handler, outer: Request, code: number, fields: Fields): Promise<Response> {
  return new Promise<Response>((resolve) => {
    const outcome = handler(new InnerRequest(outer, code, fields, resolve));
    if (outcome !== LATER) resolve(outcome);
  }).catch((error) => errorResponse(error, outer));
}

class InnerRequest extends Request {
  readonly #outer: Request;
  readonly #onResponse: (response: Response) => void;

  constructor(outer: Request, code: number, fields: Fields, onResponse: (response: Response) => void) {
    super({ ...outer.command, code, fields }, outer.connection);
    this.#outer = outer;
    this.#onResponse = onResponse;
  }

  override respond(response: Response): void {
    this.#onResponse(response);
  }

  override release(): void {
    this.#outer.release();
  }

  override unwatch(): void {
    this.#outer.unwatch();
  }
}
