// SPDX-License-Identifier: Apache-2.0
import { printable } from "../../base/text/printable.ts";
import { brokerOfJmsMember } from "../../protocol/jms_groups.ts";
import type { Texts } from "../checks/findings.ts";

/** Who has a message. A broker stands for its JMS consumers if it was not asked, or none of them has it. */
export function holderTexts(client: string): Texts {
  const name = printable(client);
  const broker = brokerOfJmsMember(name);
  if (broker === undefined) return [name, name];
  return [`a JMS consumer or its broker (${broker})`, `JMS 消费者或其 Broker (${broker})`];
}
