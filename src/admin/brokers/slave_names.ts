// SPDX-License-Identifier: Apache-2.0
/** A master knows a slave only by its connection. This finds the broker at the other end. */
import type { HaRuntimeInfo } from "../../protocol/bodies/ha_runtime_info.ts";
import { type Broker, memberName } from "../cluster.ts";

const hostOf = (address: string) => address.replace(/:\d+$/, "");

/**
 * @param connection the `host:port` from which the slave is connected
 * @param statuses of the master's set, or of more brokers
 * @returns a name like `broker-a[1]`; undefined if no registered slave can be told to be the one
 */
export function slaveName(
  master: Pick<Broker, "name">,
  connection: string,
  statuses: readonly (readonly [Broker, HaRuntimeInfo])[],
): string | undefined {
  const slaves = statuses.flatMap(([broker, info]) =>
    broker.name === master.name && !info.isMaster ? [{ broker, port: info.following.localPort }] : []
  );
  const byPort = slaves.filter(({ port }) => connection.endsWith(`:${port}`));
  // Apache's slaves don't report their port, and NAT changes it.
  const byHost = (byPort.length > 0 ? byPort : slaves).filter(({ broker }) =>
    hostOf(broker.address) === hostOf(connection)
  );
  const [only] = [byPort, byHost].find((some) => some.length === 1) ?? [];
  return only && memberName(only.broker);
}
