// SPDX-License-Identifier: Apache-2.0
/** Decides whether and where a broker serves AMQP. */
import { getLogger } from "@logtape/logtape";
import { ListenError } from "../../base/net/listen_problem.ts";
import type { ServerOptions } from "../../broker/servers.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";

const logger = getLogger(["rmq", "amqp"]);

const DEFAULT_PORT = 5672;

/**
 * @param program the module that worker threads start at
 * @param isDefaultOn whether to use the default port, if it is free, when `amqpPort` is unset
 */
export function amqpServers(
  { amqpPort, listenPort }: BrokerSettings,
  program: string | undefined,
  isDefaultOn = false,
  // A broker that takes any free port does so for all its ports.
  defaultPort = listenPort === 0 ? 0 : DEFAULT_PORT,
): NonNullable<ServerOptions["servers"]> {
  if (amqpPort === undefined ? !isDefaultOn || program === undefined : amqpPort < 0) return [];
  if (program === undefined) throw new Error("AMQP needs a worker thread, which can't be started from here");
  return [async (operations, dispatch) => {
    const { listenAmqp } = await import("../../amqp/port/server.ts");
    try {
      return await listenAmqp(operations, dispatch, amqpPort ?? defaultPort, program);
    } catch (error) {
      if (!(error instanceof ListenError) || amqpPort !== undefined) throw error;
      logger.warn("{problem}; continuing without AMQP", { problem: error.message });
      return undefined;
    }
  }];
}

export async function runAmqpWorker(): Promise<void> {
  (await import("../../amqp/worker.ts")).runAmqpWorker();
}
