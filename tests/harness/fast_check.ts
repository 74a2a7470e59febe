// SPDX-License-Identifier: Apache-2.0
/** fast-check, seeded. By itself it takes a new seed for every run. */
import fc from "fast-check";
import { SEED } from "./seeded_random.ts";

fc.configureGlobal({ seed: SEED });

export default fc;
