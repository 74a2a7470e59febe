// SPDX-License-Identifier: Apache-2.0
/** Stands in for src/main.ts, which takes a worker seconds to load from source. */
import { runAmqpWorker } from "../../../src/amqp/worker.ts";

runAmqpWorker();
