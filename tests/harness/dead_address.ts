// SPDX-License-Identifier: Apache-2.0
import { freePort } from "./processes/ports.ts";

/** Refuses connections: this process has claimed the port and never listens on it. */
export const DEAD_ADDRESS = `127.0.0.1:${await freePort()}`;
