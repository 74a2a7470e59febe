// SPDX-License-Identifier: Apache-2.0
import type { Feature } from "../feature.ts";
import { accessControl, revocations } from "./access.ts";
import { backups } from "./backups.ts";
import { blame } from "./blame.ts";
import { catalog } from "./catalog.ts";
import { compaction } from "./compaction.ts";
import { deploys } from "./deploys.ts";
import { lostMinority } from "./lost_minority.ts";
import { OLD_FILES } from "./old_files.ts";
import { PROTOCOLS } from "./protocols.ts";
import { rot } from "./rot.ts";
import { tiers } from "./tiers.ts";
import { work } from "./work.ts";
import { mirror } from "./mirror.ts";
import { movedSessions } from "./moved_sessions.ts";
import { MQTT } from "./mqtt.ts";
import { OPERATIONS } from "./operations.ts";
import { pipelines } from "./pipelines.ts";
import { TOOLS } from "./tools.ts";
import { FAULTS } from "./faults.ts";
import { GROUPS } from "./groups.ts";
import { LAYOUTS } from "./layouts.ts";
import { SENDS } from "./sends.ts";

/** In the order in which they are set up. A feature follows those that it needs or excludes. */
export const FEATURES: readonly Feature[] = [
  ...LAYOUTS,
  accessControl,
  ...SENDS,
  ...PROTOCOLS,
  ...GROUPS,
  blame,
  ...FAULTS,
  lostMinority,
  ...MQTT,
  movedSessions,
  revocations,
  ...OLD_FILES,
  tiers,
  rot,
  deploys,
  ...OPERATIONS,
  pipelines,
  backups,
  catalog,
  compaction,
  ...TOOLS,
  work,
  mirror,
];
