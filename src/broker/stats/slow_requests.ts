// SPDX-License-Identifier: Apache-2.0
export { logSlowRequests } from "../../remoting/slow_requests.ts";
