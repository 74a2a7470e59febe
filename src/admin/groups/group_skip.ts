// SPDX-License-Identifier: Apache-2.0
/** Skips one message for one group. */
import { printable } from "../../base/text/printable.ts";
import { skipRequest, type SkipResult } from "../../protocol/bodies/decisions.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { askJson } from "../../requests/ask.ts";
import { type Broker, type BrokerChoice, type Cluster, onlyBroker, requireMasters } from "../cluster.ts";
import type { Texts } from "../checks/findings.ts";
import { holdupOf } from "./group_holdup.ts";
import { groupStatus } from "./group_status.ts";

export interface SkipPlace {
  readonly topic: string;
  readonly queueId: number;
  readonly offset: number;
}

export interface Skip extends SkipPlace, SkipResult {
  readonly group: string;
  readonly broker: Broker;
  readonly isDeadLetter: boolean;
}

/**
 * @param place by default, that of the message that holds the group up
 * @throws Error if the message can't be skipped
 */
export async function previewSkip(
  cluster: Cluster,
  group: string,
  place: SkipPlace | undefined,
  choice: BrokerChoice & { readonly isDeadLetter: boolean },
): Promise<Skip> {
  const status = await groupStatus(cluster, group, choice);
  const { message: named, sentence: [sentence] } = holdupOf(status);
  // An MQTT client that crashes on a message is mostly offline.
  const message = status.mode === "mqtt" ? status.head : named;
  const chosen = place ?? message;
  if (chosen === undefined) throw new Error(`no message of ${group} is known to hold it up. ${sentence}`);
  const broker = place === undefined
    ? (await cluster.readers({ broker: message!.broker }))[0]
    : onlyBroker(cluster, await cluster.readers(choice), "that queue");
  requireMasters([broker]);
  const { topic, queueId, offset } = chosen;
  const skip = { group, broker, topic, queueId, offset, isDeadLetter: choice.isDeadLetter };
  return { ...skip, ...await askSkip(skip, true) };
}

export async function applySkip(skip: Skip): Promise<void> {
  await askSkip(skip, false);
}

async function askSkip(skip: Omit<Skip, keyof SkipResult>, dryRun: boolean): Promise<SkipResult> {
  const { group: consumerGroup, broker, topic, queueId, offset, isDeadLetter: deadLetter } = skip;
  const fields = skipRequest.encode({ consumerGroup, topic, queueId, offset, deadLetter, dryRun });
  const result = await askJson<SkipResult>(broker, RequestCode.SKIP_MESSAGE, fields);
  if (result !== undefined) return result;
  throw new Error(
    `${broker.name} is Apache's or an older rmq, and can't skip a message; use \`rmq offset reset\`.`,
  );
}

/** What the skip means for the consumer that has the message. */
export function skipRemark({ disconnectedClient, retryingClient }: SkipResult): Texts | undefined {
  if (disconnectedClient !== undefined) {
    const client = printable(disconnectedClient);
    return [
      `The skip disconnects ${client}, which goes on when it connects again.`,
      `将断开 ${client}，它重新连接后继续消费。`,
    ];
  }
  if (retryingClient === undefined) return undefined;
  const client = printable(retryingClient);
  return [
    `Restart ${client}: it retries the message by itself, and holds back those that it has fetched with it.`,
    `请重启 ${client}：它会自行重试该消息，并阻塞与之同批拉取的后续消息。`,
  ];
}
