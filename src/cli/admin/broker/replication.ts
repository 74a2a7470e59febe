// SPDX-License-Identifier: Apache-2.0
import { haRuntimeInfo } from "../../../requests/brokers.ts";
import { slaveName } from "../../../admin/brokers/slave_names.ts";
import type { HaRuntimeInfo } from "../../../protocol/bodies/ha_runtime_info.ts";
import { formatAge, formatBytes } from "../../command/text.ts";
import { type Broker, identityOf } from "../../../admin/cluster.ts";
import type { Cell } from "../../command/columns.ts";
import { adminCommand, brokerOptions } from "../command.ts";

/**
 * A slave that hears nothing for this long has lost its master. [RMQ
 * MessageStoreConfig.haHousekeepingInterval]
 */
const SILENCE_MS = 20_000;

export const brokerReplicationCommand = adminCommand({
  name: "replication",
  summary: "Show the replication status of masters and slaves",
  help: "HEARD is the time since a slave last received data; masters send every few seconds. Not " +
    "supported by Apache 4.9 brokers.",
  operands: [{ name: "BROKER", isOptional: true, kind: "broker" }],
  options: brokerOptions,
  examples: [["broker replication", "Show every replication link from both ends"]],
  json: `{"brokers": [{"cluster", "broker", "id", "address", "role": master|slave, "logMaxOffset",
  "slaves": [{"address", "name", "behindBytes", "isInSync", "bytesPerSecond"}] (masters only),
  "master", "bytesPerSecond", "lastHeardMs" (slaves only)}], "failures"}`,
  async run({ cluster, given, operands, out }) {
    const brokers = await cluster.brokers({ ...given, broker: operands[0] ?? given.broker });
    const answers = await cluster.each(brokers, haRuntimeInfo);
    const namesAt = (master: Broker) => (connection: string) => slaveName(master, connection, answers);
    if (out.isJson) {
      const json = answers.map(([broker, info]) => ({
        ...identityOf(broker),
        ...factsOf(info, namesAt(broker)),
      }));
      return await out.json({ brokers: json, failures: cluster.failures });
    }
    await out.table({
      columns: [
        { head: "BROKER", isFlexible: true },
        { head: "ID", isNumber: true },
        { head: "ROLE" },
        { head: "PEER", isFlexible: true },
        { head: "BEHIND", isNumber: true },
        { head: "IN-SYNC" },
        { head: "BYTES/S", isNumber: true },
        { head: "HEARD", isNumber: true },
      ],
      rows: answers.flatMap(([broker, info]) => replicationRows(broker, info, Date.now(), namesAt(broker))),
    });
  },
});

type SlaveNames = (connection: string) => string | undefined;

function factsOf(info: HaRuntimeInfo, nameOf: SlaveNames) {
  if (!info.isMaster) {
    const { masterAddr, maxOffset, transferredByteInSecond, lastReadTimestamp } = info.following;
    return {
      role: "slave",
      logMaxOffset: maxOffset,
      master: masterAddr ?? null,
      bytesPerSecond: transferredByteInSecond,
      lastHeardMs: lastReadTimestamp,
    };
  }
  const slaves = info.slaves.map(({ addr, diff, inSync, transferredByteInSecond }) => {
    return {
      address: addr,
      name: nameOf(addr) ?? null,
      behindBytes: diff,
      isInSync: inSync,
      bytesPerSecond: transferredByteInSecond,
    };
  });
  return { role: "master", logMaxOffset: info.maxOffset, slaves };
}

/** One row for a slave; one row per connected slave for a master. */
export function replicationRows(
  { name, id }: Pick<Broker, "name" | "id">,
  info: HaRuntimeInfo,
  nowMs: number,
  nameOf: SlaveNames = () => undefined,
): Cell[][] {
  if (!info.isMaster) {
    const { masterAddr, transferredByteInSecond, lastReadTimestamp } = info.following;
    const master: Cell = masterAddr ?? { text: "no master", colour: "red" };
    const age = formatAge(lastReadTimestamp, nowMs);
    const heard: Cell = nowMs - lastReadTimestamp > SILENCE_MS ? { text: age, colour: "red" } : age;
    return [[name, id, "slave", master, "-", "-", transferredByteInSecond, heard]];
  }
  if (info.slaves.length === 0) return [[name, id, "master", "no slave", "-", "-", "-", "-"]];
  return info.slaves.map(({ addr, diff, inSync, transferredByteInSecond }) => {
    const isInSync: Cell = inSync ? "yes" : { text: "no", colour: "yellow" };
    return [
      name,
      id,
      "master",
      nameOf(addr) ?? addr,
      formatBytes(Math.max(0, diff)),
      isInSync,
      transferredByteInSecond,
      "-",
    ];
  });
}
