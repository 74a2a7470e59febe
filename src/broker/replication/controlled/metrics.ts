// SPDX-License-Identifier: Apache-2.0
import { join } from "node:path";
import type { Files } from "../../../store/files/files.ts";
import { cutDirectory } from "../../../store/recovery/log_cut.ts";
import { type Family, gauge } from "../../../base/metric_family.ts";
import type { SetMember } from "./member.ts";
import type { MemberRole } from "./member_role.ts";

export function memberMetrics(
  member: SetMember,
  role: MemberRole,
  files: Files,
  minInSyncReplicas: number,
): Family[] {
  const { store, inSync, following } = role;
  const members = () => inSync?.known.members ?? member.state?.syncStateSet ?? [];
  const directory = cutDirectory(store.directory.path);
  return [
    gauge(
      "rmq_member_is_master",
      "1 if this member of a controlled set is its master",
      () => Number(!!inSync),
    ),
    gauge(
      "rmq_member_epoch",
      "The latest master epoch that this member knows",
      () => member.state?.masterEpoch ?? 0,
    ),
    gauge(
      "rmq_member_has_master",
      "1 if this member is master or follows one",
      () => Number(following?.isFollowing ?? !!inSync),
    ),
    gauge(
      "rmq_member_in_sync",
      "1 if this member is in the in-sync set, and so can be elected",
      () => Number(members().includes(role.id!)),
    ),
    gauge(
      "rmq_member_in_sync_count",
      "Members of the in-sync set, including the master",
      () => members().length,
    ),
    {
      name: "rmq_member_spare_count",
      help: "On the master: how many members can be lost while the set still accepts sends",
      type: "gauge",
      samples: () => inSync ? [{ labels: {}, value: members().length - minInSyncReplicas }] : [],
    },
    gauge(
      "rmq_member_unconfirmed_bytes",
      "Log bytes that are not yet known to be on every in-sync member",
      () => Math.max(0, store.writtenOffset - Math.max(store.confirmedOffset, store.minPhysicalOffset)),
    ),
    gauge(
      "rmq_member_controller_reachable",
      "1 if a controller answered this member's last request",
      () => Number(member.reachesController),
    ),
    gauge(
      "rmq_member_cut_bytes",
      "Size of the files in rmq/cut, which hold unconfirmed messages that a failover removed from the log",
      () =>
        files.list(directory).reduce(
          (sum, name) => sum + (files.stat(join(directory, name))?.sizeBytes ?? 0),
          0,
        ),
    ),
    {
      name: "rmq_member_role_changes_total",
      help: "How often this member became master or stopped being master",
      type: "counter",
      samples: () => [{ labels: {}, value: member.roleChangeCount }],
    },
  ];
}
