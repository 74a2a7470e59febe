// SPDX-License-Identifier: Apache-2.0
import { messageDecideCommand } from "./decide.ts";
import { messageFindCommands } from "./find.ts";
import { messageRecallCommand } from "./recall.ts";
import { messageResendCommand } from "./resend.ts";
import { messageSendCommand } from "./send.ts";
import { messageTailCommand } from "./tail.ts";
import { messageTraceCommand } from "./trace.ts";
import { messageWaitingCommands } from "./waiting.ts";

export const messageCommands = [
  messageSendCommand,
  messageTailCommand,
  ...messageFindCommands,
  messageTraceCommand,
  ...messageWaitingCommands,
  messageDecideCommand,
  messageRecallCommand,
  messageResendCommand,
];
