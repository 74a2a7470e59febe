// SPDX-License-Identifier: Apache-2.0
import { topicChangeCommands } from "./change.ts";
import { topicListCommand } from "./list.ts";
import { purgeCommand } from "./purge.ts";
import { topicShowCommands } from "./show.ts";
import { spreadCommand } from "./spread.ts";
import { finishMoveCommand } from "./static.ts";

export const topicCommands = [
  topicListCommand,
  ...topicShowCommands,
  ...topicChangeCommands,
  purgeCommand,
  spreadCommand,
  finishMoveCommand,
];
