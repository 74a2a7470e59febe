// SPDX-License-Identifier: Apache-2.0
/** All cases of the contract. */
import "./messages.ts";
import "./rules.ts";

export { CASES } from "./contract.ts";
