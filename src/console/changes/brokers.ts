// SPDX-License-Identifier: Apache-2.0
import {
  applyClean,
  applySettings,
  previewClean,
  previewSettings,
} from "../../admin/brokers/broker_changes.ts";
import {
  applyDrain,
  applyResume,
  drainedBrokers,
  previewDrain,
  previewResume,
} from "../../admin/brokers/broker_drain.ts";
import { allSets, controllerApi, findControllers } from "../../admin/brokers/broker_sets.ts";
import { absentMembers, forgetBroker } from "../../admin/missing_brokers.ts";
import { type Broker, type BrokerChoice, brokersOf, type Cluster } from "../../admin/cluster.ts";
import { rmqCommand } from "../../base/text/command_line.ts";
import { brokerOf } from "../pages/subjects.ts";
import { isSecret } from "../text/secrets.ts";
import { Refusal, type View } from "../view.ts";
import { elect } from "./broker_sets.ts";
import {
  answersOf,
  type Change,
  type Changes,
  differencesOf,
  type Field,
  type Input,
  namesOf,
} from "./change.ts";

const CLEANINGS = {
  log: ["expired commit log files", "过期的 CommitLog 文件"],
  queues: ["queue files of expired messages", "过期消息的队列文件"],
  topics: ["queues of deleted topics", "已删除主题的队列"],
} as const;

export const BROKER_CHANGES: Changes = {
  "/brokers/:broker/drain": drain,
  "/brokers/:broker/resume": resume,
  "/brokers/:broker/settings": settings,
  "/brokers/:broker/clean": clean,
  "/brokers/:broker/elect": elect,
  "/brokers/:broker/forget": forget,
};

function scopeField(view: View, hasMasters: boolean): Field {
  const { t, params } = view;
  const { cluster } = brokerOf(view).broker;
  const masters = ["masters", t(`all masters of ${cluster}`, `${cluster} 的全部主节点`)] as const;
  const all = ["all", t(`all brokers of ${cluster}`, `${cluster} 的全部 Broker`)] as const;
  return {
    name: "scope",
    label: t("On", "范围"),
    choices: [["", params.broker], ...hasMasters ? [masters] : [], all],
  };
}

function scopeOf(view: View, input: Input): BrokerChoice & { slaves?: boolean } {
  const { cluster, address } = brokerOf(view).broker;
  return input.text("scope") ? { cluster, slaves: input.text("scope") === "all" } : { broker: address };
}

function drain(view: View): Change {
  const { t } = view;
  const { name } = brokerOf(view).broker;
  return {
    title: t(`Drain ${name}`, `摘除 ${name} 的写流量`),
    fields: [],
    async plan(_, cluster) {
      const broker = await previewDrain(cluster, name);
      const drained = [name, ...await drainedBrokers(cluster)];
      const isLast = (await cluster.masters({ cluster: broker.cluster })).every(({ name }) =>
        drained.includes(name)
      );
      return {
        effect: [
          `Drain ${name}: producers stop sending to it within 30 s, consumers go on`,
          `摘除 ${name} 的写流量：生产者在 30 秒内停止向其发送，消费不受影响`,
        ],
        warnings: [
          isLast &&
          t(
            "No other master accepts messages, so all sends will fail.",
            "没有其他可写的主节点，所有发送都将失败。",
          ),
        ],
        basis: isLast,
        needsSuper: true,
        apply: (cluster) => answersOf(applyDrain(cluster, broker)),
      };
    },
  };
}

function resume(view: View): Change {
  const { name } = brokerOf(view).broker;
  return {
    title: view.t(`Resume ${name}`, `恢复 ${name} 的写入`),
    fields: [],
    async plan(_, cluster) {
      const broker = await previewResume(cluster, name);
      return {
        effect: [`Resume ${name}: producers send to it again`, `恢复 ${name} 的写入：生产者将重新向其发送`],
        needsSuper: true,
        apply: (cluster) => answersOf(applyResume(cluster, broker)),
      };
    },
  };
}

function settings(view: View): Change {
  const { t, w, params: { broker: name } } = view;
  return {
    title: t(`Settings of ${name}`, `${name} 的设置`),
    fields: [
      {
        name: "settings",
        label: w.settings,
        kind: "lines",
        hint: t(
          "One key=value per line, such as fileReservedTime=48",
          "每行一个 key=value，例如 fileReservedTime=48",
        ),
        isRequired: true,
      },
      scopeField(view, true),
    ],
    async plan(input, cluster) {
      const after = input.pairs("settings");
      const secret = [...after.keys()].find(isSecret);
      if (secret) {
        input.erase("settings");
        throw new Refusal(
          `${secret} holds a secret; change it in the broker's file.`,
          `${secret} 含有机密信息，请在 Broker 的配置文件中修改。`,
        );
      }
      const change = await previewSettings(cluster, after, scopeOf(view, input));
      const [keys, where] = [[...after.keys()].join(", "), namesOf(brokersOf(change.brokers))];
      return {
        effect: [`Set ${keys} on ${where}`, `在 ${where} 上设置 ${keys}`],
        differences: differencesOf(
          change.brokers.map(([broker, before]) => ({ broker, before, after })),
          Object.fromEntries,
        ),
        apply: (cluster) => answersOf(applySettings(cluster, change)),
      };
    },
  };
}

function clean(view: View): Change {
  const { t, w, params: { broker: name } } = view;
  const choices = Object.entries(CLEANINGS).map(([what, [english, chinese]]) =>
    [what, t(english, chinese)] as const
  );
  return {
    title: t(`Clean ${name}`, `清理 ${name}`),
    fields: [{ name: "what", label: w.delete, choices }, scopeField(view, false)],
    async plan(input, cluster) {
      const cleaning = await previewClean(cluster, input.required("what"), scopeOf(view, input));
      const [english, chinese] = CLEANINGS[cleaning.what];
      const where = namesOf(cleaning.brokers);
      return {
        effect: [`Delete ${english} on ${where}`, `删除 ${where} 上${chinese}`],
        warnings: [
          cleaning.what === "log" &&
          t(
            "Messages older than fileReservedTime are deleted, unless they are kept until consumed.",
            "早于 fileReservedTime 的消息会被删除，保留至消费完毕的除外。",
          ),
        ],
        nameToType: name,
        apply: (cluster) => answersOf(applyClean(cluster, cleaning)),
      };
    },
  };
}

/** Whether forgetting the broker must also take its set out of the catalog, which the console can't ask for. */
async function isLastInCatalog(
  cluster: Cluster,
  { name, id }: Pick<Broker, "name" | "id">,
): Promise<boolean> {
  const home = await cluster.catalogSet();
  if (home === undefined || home === name || (await cluster.info()).brokerAddrTable.has(name)) return false;
  const absent = await absentMembers(cluster, name);
  return absent.length === 1 && absent[0].id === id;
}

function forget(view: View): Change {
  const { t, observer, params: { broker: name } } = view;
  return {
    title: t(`Forget ${name}`, `不再关注 ${name}`),
    fields: [],
    async plan(_, cluster) {
      const { broker, isGone } = brokerOf(view);
      if (!isGone) throw new Refusal(`${name} is registered.`, `${name} 仍在线。`);
      const addresses = await findControllers(cluster);
      const sets = addresses.length === 0 ? [] : await allSets(cluster, controllerApi(cluster, addresses));
      if (sets.some(([set]) => set === broker.name)) {
        const command = rmqCommand`broker forget ${broker.name} ${broker.id}`;
        throw new Refusal(
          `The controllers expect ${name}. If it is gone for good, run: ${command}`,
          `Controller 仍在等待 ${name}。若已永久下线，请运行：${command}`,
        );
      }
      if (await isLastInCatalog(cluster, broker)) {
        const command = rmqCommand`broker forget ${broker.name}`;
        throw new Refusal(
          `The catalog lists ${broker.name}. If that set is gone for good, run: ${command}`,
          `目录中仍有 ${broker.name}。若该组已永久下线，请运行：${command}`,
        );
      }
      return {
        effect: [`Stop reporting ${name} as gone`, `不再提示 ${name} 已离线`],
        needsSuper: true,
        next: "/brokers",
        async apply(cluster) {
          await forgetBroker(cluster, broker);
          observer.brokers.delete(name);
          return [{ peer: "console" }];
        },
      };
    },
  };
}
