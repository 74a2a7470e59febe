// SPDX-License-Identifier: Apache-2.0
import { groupChangeCommands } from "./change.ts";
import { groupClientCommand } from "./client.ts";
import { groupControlCommands } from "./control.ts";
import { groupLagCommand } from "./lag.ts";
import { groupPendingCommand } from "./pending.ts";
import { groupShowCommands } from "./show.ts";

export const groupCommands = [
  ...groupShowCommands,
  groupClientCommand,
  groupLagCommand,
  groupPendingCommand,
  ...groupControlCommands,
  ...groupChangeCommands,
];
