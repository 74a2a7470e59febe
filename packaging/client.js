// SPDX-License-Identifier: Apache-2.0
// The entry of the npm package's client.
import "./polyfills.js";
export * from "../src/client/mod.ts";
