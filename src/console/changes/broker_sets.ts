// SPDX-License-Identifier: Apache-2.0
/** Moves the master of a set. Elections that lose messages are left to `rmq broker elect --unclean`. */
import {
  absenceOf,
  ABSENCES,
  controllerApi,
  electMember,
  findControllers,
} from "../../admin/brokers/broker_sets.ts";
import { Refusal, type View } from "../view.ts";
import type { Change } from "./change.ts";

export function elect({ t, query, params: { broker: brokerName } }: View): Change {
  return {
    title: t(`Move the master of ${brokerName}`, `切换 ${brokerName} 的主节点`),
    back: "/brokers",
    fields: [{
      name: "member",
      label: t("Member", "成员"),
      kind: "number",
      value: query.member,
      isRequired: true,
    }],
    async plan(input, cluster) {
      const brokerId = input.number("member")!;
      const controllers = await findControllers(cluster);
      if (controllers.length === 0) {
        throw new Refusal(
          "Found no controller, or this user may not read the servers' configuration.",
          "未找到 Controller，或此用户无权读取服务器配置。",
        );
      }
      const set = (await controllerApi(cluster, controllers).replicas([brokerName])).get(brokerName);
      const member = set?.replicas.find((one) => one.brokerId === brokerId);
      if (set === undefined || member === undefined) {
        throw new Refusal(
          `No controller knows a member ${brokerId} of ${brokerName}.`,
          `Controller 中没有 ${brokerName} 的成员 ${brokerId}。`,
        );
      }
      const absence = absenceOf(set, member);
      if (absence !== undefined) {
        const [english, chinese] = ABSENCES[absence];
        throw new Refusal(`Member ${brokerId} ${english}.`, `成员 ${brokerId} ${chinese}。`);
      }
      const clusterName = set.clusterName ?? (await cluster.brokers({ broker: brokerName }))[0].cluster;
      return {
        effect: [
          `Make member ${brokerId} (${member.brokerAddress}) the master of ${brokerName}`,
          `将成员 ${brokerId}（${member.brokerAddress}）设为 ${brokerName} 的主节点`,
        ],
        differences: [["master", set.masterBrokerId ?? "", brokerId]],
        needsSuper: true,
        next: "/brokers",
        async apply(cluster) {
          const request = { clusterName, brokerName, brokerId, unclean: false };
          const { epoch, lacksOffsets } = await electMember(
            cluster,
            controllerApi(cluster, controllers),
            set,
            request,
          );
          const note = lacksOffsets ? "; the former master did not hand over its consumer offsets" : "";
          return [{ peer: "controller", remark: `epoch ${epoch}${note}` }];
        },
      };
    },
  };
}
