// SPDX-License-Identifier: Apache-2.0
/** Once all is consumed, the operator's tools must agree with the model. */
import { Cluster } from "../../../../../src/admin/cluster.ts";
import { clusterHealth } from "../../../../../src/admin/checks/cluster_checks.ts";
import { POLL_MS } from "../clients/grpc.ts";
import type { Feature } from "../feature.ts";
import type { Group } from "../group.ts";
import type { Rule } from "../model/model.ts";
import { connectionOf, Producers, TOPIC } from "../producers.ts";
import { sleep } from "../runtime/process.ts";
import { ROOT } from "../servers.ts";
import type { World } from "../world.ts";
import { ANY_GROUP } from "./groups.ts";

/** Offsets are committed periodically, and duplicates may still wait for a retry. */
const AGREEMENT_MS = 150_000;
/** The longest delay of a retry, and the half minute until it is moved. */
const MOVE_MS = 45_000;

/** @param objection says what is wrong, or returns undefined */
async function requireSoon(
  world: World,
  rule: Rule,
  objection: () => Promise<string | undefined>,
): Promise<void> {
  const endMs = world.scheduler.elapsedMs + AGREEMENT_MS;
  for (let pauseMs = 1000;; pauseMs = Math.min(2 * pauseMs, 20_000)) {
    const text = await objection();
    if (text === undefined) return;
    if (world.scheduler.elapsedMs > endMs) return world.model.fail(rule, text);
    await sleep(pauseMs);
  }
}

async function requireLags(world: World): Promise<void> {
  for (const { name, readers } of world.groups) {
    await requireSoon(world, "lag", async () => {
      const { lag, retrying, topics } = await world.operator.read(`group lag ${name}`) ?? {};
      const owedCount = world.model.owed(readers[0]).length;
      const isKnown = topics?.some(({ topic }: { topic: string }) => topic === TOPIC);
      if (isKnown && lag === owedCount && !retrying) return undefined;
      return `${name} is owed ${owedCount}, but has the lag ${lag} and ${retrying} retrying: ${
        JSON.stringify(topics)
      }`;
    });
  }
}

function requireStates(world: World, id: number, states: readonly string[]): Promise<void> {
  return requireSoon(world, "message find", async () => {
    const { messages = [] } = await world.operator.read(`message find ${TOPIC} k${id}`) ?? {};
    if (messages.length !== 1) return `#${id} is found ${messages.length} times`;
    const shown: { group: string; state: string }[] = messages[0].whereabouts.groups;
    const stateOf = (name: string) => shown.find(({ group }) => group === name)?.state;
    // A broker still prefetches for a JMS consumer that has just left.
    const isPrefetched = ({ name, mode }: Group) =>
      mode === "jms" && states.includes("waiting") && ["held", "retrying"].includes(stateOf(name)!);
    const wrong = world.groups.find((group) =>
      !states.includes(stateOf(group.name)!) && !isPrefetched(group)
    );
    return wrong && `#${id} is ${stateOf(wrong.name)} for ${wrong.name}, not ${states.join(" or ")}`;
  });
}

/** The checks of `rmq doctor`, without those of the machine that it runs on. */
async function requireHealth(world: World): Promise<void> {
  const cluster = new Cluster({ ...connectionOf(world, ROOT.accessKey), timeoutMs: 5000 });
  const hasDeadLetters = (group: unknown) =>
    world.groups.some(({ name, readers }) =>
      name === group && world.model.deadLettersOf(readers[0]).length > 0
    );
  await requireSoon(world, "doctor", async () => {
    // A duplicate, or a message whose send failed, can become a dead letter after nothing is owed any more.
    for (const group of world.groups) await group.listDeadLetters();
    cluster.forget();
    const problem = (await clusterHealth(cluster)).findings.find(({ state, code, values }) =>
      state === "problem" && !(code === "deadLettersGrow" && hasDeadLetters(values.group))
    );
    return problem && `doctor finds ${problem.code}: ${JSON.stringify(problem.values)}`;
  });
}

export const TOOLS: Feature[] = [{
  name: "tools",
  chance: 0.5,
  needs: ANY_GROUP,
  async audit(world, random) {
    const { groups, model } = world;
    // A duplicate or an expired retry of the former mode may still be on its way to the group.
    if (world.has("mode switches")) await sleep(MOVE_MS);
    await requireLags(world);
    // A loss to the retention stays a problem for a day.
    if (!["days away", "short retention", "forced deletion"].some((name) => world.has(name))) {
      await requireHealth(world);
    }

    world.tell("all consumers are killed");
    for (const group of groups) group.kill();
    // A poll that a broker has forwarded outlasts its client, and would take a message and give it back.
    await sleep(1000 + (world.has("grpc") ? POLL_MS : 0));
    const ids = world.the(Producers).send(Array(random.between(1, 3)).fill({}));
    await sleep(1000);
    const id = ids.find((id) => model.owed(groups[0].readers[0]).includes(id));
    await requireLags(world);
    if (id === undefined) return;
    await requireStates(world, id, ["waiting"]);

    world.tell("all consumers start");
    for (const group of groups) group.start();
    await requireStates(world, id, ["acknowledged", "passed"]);
  },
}];
