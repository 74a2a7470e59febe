// SPDX-License-Identifier: Apache-2.0
import type { Cases } from "../trial.ts";
import { ACCESS_CASES } from "./access.ts";
import { GROUP_CASES } from "./groups.ts";
import { SERVER_CASES } from "./servers.ts";
import { TOPIC_CASES } from "./topics.ts";

/** By the words after `rmq`. */
export const COMMAND_CASES: Cases = { ...TOPIC_CASES, ...GROUP_CASES, ...ACCESS_CASES, ...SERVER_CASES };
