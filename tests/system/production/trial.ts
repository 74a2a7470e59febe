// SPDX-License-Identifier: Apache-2.0
/** The circumstances in which each case runs, and what must hold for every command in them. */
import assert from "node:assert/strict";
import { eventually } from "../../harness/until.ts";
import { assertDocumented, type Outcome } from "../../unit/cli/admin/rmq.ts";
import type { Account, ProductionTest, SetName } from "../../harness/production.ts";
import { type PerSet, SETS, type Shop } from "./shop.ts";

/** `stopped` is the administrator while all members of broker-b are stopped. */
export type Circumstance = "admin" | "team" | "stopped";

const TITLES: Readonly<Record<Circumstance, string>> = {
  admin: "as the administrator",
  team: "as a team's user",
  stopped: "with one set stopped",
};

/** Asserts the answer of a command or page. What it changes, it creates first, with names from `Trial.name`. */
export type Case = (trial: Trial) => Promise<void>;
export type Cases = Readonly<Record<string, Case>>;

/** Thrown to end a case once a team's user has been refused, as the case expects. */
class Refused extends Error {}

/** For what the manual does not allow a team: its first command or page must then be refused. */
export function adminOnly(run: Case): Case {
  return async (trial) => {
    if (!trial.isTeam) return await run(trial);
    trial.expectsRefusal = true;
    await assert.rejects(run(trial), Refused);
  };
}

export const REFUSAL = /NO_PERMISSION|no permission|super user|may not|needs the right/i;
export const TEMPORARY = "shop-tmp";
let nameCount = 0;

export class Trial {
  readonly isTeam: boolean;
  readonly isStopped: boolean;
  readonly account: Account;
  /** The sets that run. */
  readonly sets: readonly SetName[];
  expectsRefusal = false;
  /** Lets the other cases create their topics and groups first; see `declareStagedCases`. */
  giveWay = () => Promise.resolve();

  constructor(readonly shop: Shop, circumstance: Circumstance) {
    this.isTeam = circumstance === "team";
    this.isStopped = circumstance === "stopped";
    this.account = this.isTeam ? shop.team : shop.production.admin;
    this.sets = this.isStopped ? ["broker-a"] : SETS;
  }

  /** A new name that the team's rights cover. */
  name(): string {
    return `${TEMPORARY}${++nameCount}`;
  }

  /** The sum over the sets that run. */
  total(counts: PerSet): number {
    return this.sets.reduce((sum, set) => sum + counts[set], 0);
  }

  /** The remoting addresses of the members that run, sorted. */
  get members(): string[] {
    return this.sets.flatMap((set) => this.shop.production.members(set)).sort();
  }

  /** The same value for each set that runs. */
  each<T>(value: T): T[] {
    return this.sets.map(() => value);
  }

  /** Asserts that a list has the shop's names, and the bank's unless the team asks. Other cases' names don't count. */
  assertLists(found: readonly string[], ofShop: readonly string[], ofBank: readonly string[] = []): void {
    const lasting = found.filter((name) => !name.includes(TEMPORARY));
    assert.deepEqual(lasting.sort(), [...ofShop, ...this.isTeam ? [] : ofBank].sort());
  }

  /** Runs a command line without any expectation. */
  async run(line: string): Promise<Outcome> {
    const outcome = await this.account.rmq.run(line.split(" "));
    if (!this.expectsRefusal) return outcome;
    assert.equal(outcome.status, 1, `a team may run \`rmq ${line}\`\n${outcome.out}`);
    return this.refused(outcome.err + outcome.out);
  }

  /** Ends a case that `adminOnly` wraps. */
  refused(text: string): never {
    assert.match(text, REFUSAL);
    throw new Refused();
  }

  /** A query of the whole cluster, which succeeds and names a stopped set both in JSON and in text. */
  async query(line: string) {
    const answer = await this.#json(line, 0);
    assert.deepEqual(answer.failures.map(({ peer }) => peer), this.isStopped ? ["broker-b"] : [], line);
    await this.text(line);
    return answer;
  }

  /** Like `query`, for the text alone. */
  async text(line: string): Promise<string> {
    const { status, out, err } = await this.run(line);
    assert.equal(status, 0, `rmq ${line}\n${err}`);
    const expected = this.isStopped ? /^warning: broker-b: offline[^\n]*\n$/ : /^$/;
    assert.match(err.replace(/^note: this shows only what your rights cover\n/, ""), expected, line);
    return out;
  }

  /** A change of the whole cluster. If it misses a set, it reaches the other, exits with 1 and says what to do. */
  async change(line: string) {
    const answer = await this.#json(line, this.isStopped ? 1 : 0);
    const missed = answer.failures.filter(({ error }) =>
      /misses this change; .* when it is back/.test(error)
    );
    assert.deepEqual(missed.map(({ peer }) => peer), this.isStopped ? ["broker-b"] : [], line);
    return answer;
  }

  /** A command that needs only broker-a, or only name servers, and so succeeds while broker-b is stopped. */
  one(line: string) {
    return this.#json(line, 0);
  }

  /** A search without result, which must not claim certainty while a set is stopped. */
  async findsNothing(line: string, certain: RegExp): Promise<void> {
    const { out, err } = await this.run(line);
    if (!this.isStopped) return assert.match(out + err, certain);
    assert.match(out + err, /broker-b could not be asked, so it is unknown/, line);
    assert.doesNotMatch(out + err, certain);
  }

  /** Prepares or checks as the administrator, on the sets that run. @returns the JSON output */
  async admin(line: string) {
    const { out, err } = await this.shop.production.admin.rmq.run([...line.split(" "), "--json"]);
    assert.doesNotMatch(err, /^(?!.*broker-b|$)/m, line);
    return JSON.parse(out);
  }

  /** A new topic with one queue and `count` messages on each set. */
  async topic(count = 0, options = ""): Promise<string> {
    const topic = this.name();
    await this.admin(`topic create ${topic} --queues 1 ${options}`.trim());
    await this.shop.send(topic, Object.fromEntries(this.sets.map((set) => [set, count])));
    return topic;
  }

  /** Runs `use` on a new topic with one abandoned transaction on each set, and leaves `doctor` nothing to find. */
  async withAbandoned(use: (topic: string) => Promise<void>): Promise<void> {
    const topic = await this.topic(0, "--type TRANSACTION");
    for (const set of this.sets) {
      await this.shop.producer.sendInTransaction({ topic, brokerName: set, body: set }, () => "UNKNOWN");
    }
    await eventually(async () => (await this.admin(`topic show ${topic}`)).abandoned === this.sets.length);
    await use(topic).finally(() => this.admin(`topic delete ${topic} --yes`));
  }

  /** A new group. @param topic of which it has consumed nothing */
  async group(topic?: string): Promise<string> {
    const group = this.name();
    await this.admin(`group create ${group}`);
    if (topic !== undefined) await this.admin(`offset reset ${group} ${topic} --to earliest --yes`);
    return group;
  }

  /** A new group with one dead letter on each set. */
  async groupWithLetters(): Promise<string> {
    const group = await this.group();
    await this.shop.kill(group, await this.topic(1), this.sets.length);
    return group;
  }

  /** A new user, who may send to `shop-orders`. */
  async user(): Promise<string> {
    const user = this.name();
    await this.admin(`user create ${user}`);
    await this.admin(`acl allow ${user} --send shop-orders`);
    return user;
  }

  /** How many servers keep users: the brokers that run, and the name servers. */
  get userServerCount(): number {
    return this.members.length + this.shop.production.nameServers.length;
  }

  async #json(line: string, status: number) {
    const outcome = await this.run(`${line} --json`);
    assert.equal(outcome.status, status, `rmq ${line}\n${outcome.err}`);
    const answer = JSON.parse(outcome.out);
    await assertDocumented(line.split(" "), answer);
    return answer;
  }
}

/** Declares a test for each case. The set stays stopped, so `stopped` must come last in a file. */
export function declareCases(test: ProductionTest<Shop>, cases: Cases, circumstance: Circumstance): void {
  for (const [name, run] of Object.entries(cases)) {
    test(`${name}, ${TITLES[circumstance]}`, async (shop) => {
      if (circumstance === "stopped") await shop.stopSecondSet();
      await run(new Trial(shop, circumstance));
    });
  }
}

/**
 * Like `declareCases`, but the first test runs every case up to its `giveWay`, one after the other. The console
 * then learns of all their topics and groups in one round, instead of one round for each case.
 */
export function declareStagedCases(
  test: ProductionTest<Shop>,
  cases: Cases,
  circumstance: Circumstance,
): void {
  const beginAll = async (shop: Shop) => {
    const rests: (() => Promise<void>)[] = [];
    for (const run of Object.values(cases)) rests.push(await begin(run, new Trial(shop, circumstance)));
    return rests;
  };
  let begun: ReturnType<typeof beginAll> | undefined;
  const staged = Object.keys(cases).map((name, at): [string, Case] => [name, async ({ shop }) => {
    const rests = await (begun ??= beginAll(shop));
    await rests[at]();
  }]);
  declareCases(test, Object.fromEntries(staged), circumstance);
}

/** Runs a case until it gives way or ends. @returns a function that runs the rest, and throws the case's error */
async function begin(run: Case, trial: Trial): Promise<() => Promise<void>> {
  const [halted, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  trial.giveWay = () => {
    halted.resolve();
    return resumed.promise;
  };
  const ended = run(trial);
  await Promise.race([halted.promise, ended.catch(() => {})]);
  return () => {
    resumed.resolve();
    return ended;
  };
}

/** One key of each item. */
export function pluck<T, K extends keyof T>(items: readonly T[], key: K): T[K][] {
  return items.map((item) => item[key]);
}
