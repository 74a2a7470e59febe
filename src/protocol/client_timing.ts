// SPDX-License-Identifier: Apache-2.0
/** What servers and tools expect of clients with default settings. */

/** How long a server may hold a request until a master or a route is there. Clients wait 3 s for a response. */
export const MASTER_WAIT_MS = 2500;

/** By then every route is replaced: clients poll theirs, and Apache's brokers register, every 30 s. */
export const ROUTE_POLL_MS = 35_000;
