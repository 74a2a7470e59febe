// SPDX-License-Identifier: Apache-2.0
/** An attribute's entry gives it an option, a field and a display, which all agree. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GROUP_SETTINGS, TOPIC_SETTINGS } from "../../../src/admin/attribute_settings.ts";
import { GROUP_ATTRIBUTES } from "../../../src/protocol/attributes.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { eventually } from "../../harness/until.ts";
import { withScene } from "./scene.ts";

const PATIENT = { timeout: 300_000 };
/** Each setting takes at least two of these that are not its default. */
const SAMPLES = [
  "20s",
  "90s",
  "first",
  "2030-01-31T08:00:00.123Z",
  "31",
  "71",
  inDays(1),
  inDays(2),
  "yes",
  "no",
];

function inDays(count: number): string {
  return new Date(Date.now() + count * 86_400_000).toISOString().replace(/\.\d+/, "");
}

function samplesOf({ choices, defaultText, parse, format }): string[] {
  if (choices !== undefined) return [choices[1][0], choices[0][0]];
  const isShownAsTyped = (text: string) => {
    const value = parse(text, Date.now());
    return value !== undefined && (format?.(value) ?? value) === text && text !== defaultText;
  };
  return SAMPLES.filter(isShownAsTyped);
}

test("the default of each setting of groups can be stored", () => {
  for (const { name, parse, defaultText } of GROUP_SETTINGS) {
    assert.equal(GROUP_ATTRIBUTES.get(name)!.problem(parse(defaultText, 0)!), undefined, name);
  }
});

for (const [kind, settings] of [["topic", TOPIC_SETTINGS], ["group", GROUP_SETTINGS]] as const) {
  test(
    `each setting of a ${kind} is set by its option and its field, and shown by both`,
    PATIENT,
    () =>
      withScene(async ({ set, visitor }) => {
        const rmq = new Rmq(set.nameServer.address);
        await Promise.all(settings.map(async (setting) => {
          const { option, choices, defaultText } = setting;
          const [first, second] = samplesOf(setting);
          assert.ok(second !== undefined, `add samples for ${option}`);
          const [name, path] = [`with-${option}`, `/${kind}s/with-${option}/settings`];
          const shows = async (text: string) =>
            (await rmq.ok(kind, "show", name)).split(/\s+/).includes(text);

          await rmq.ok(kind, "create", name, `--${option}`, first);
          assert.ok(await shows(first), option);
          const current = choices ? `unchanged (${first})` : `value="${first}"`;
          await eventually(async () => (await visitor.get(path)).html.includes(current));
          for (const text of choices ? [second] : [second, defaultText]) {
            await visitor.change(path, { [option]: text });
            assert.equal(await shows(first), false, option);
            assert.equal(await shows(second), text === second && text !== defaultText, option);
          }
        }));
      }),
  );
}

test(
  "the console names the field of an invalid value, and stores no default by itself",
  PATIENT,
  () =>
    withScene(async ({ set, visitor }) => {
      const refusal = await visitor.post("/new/topic", { name: "t", "dedup-window": "2h" });
      assert.match(refusal.html, /Dedup window takes off or a duration from 1s to 1h/);
      await visitor.change("/new/topic", { name: "t", "dedup-window": "2m" });
      await visitor.sees("/topics/t", /dedup window 2m/);
      await new Rmq(set.nameServer.address).ok("group", "create", "g");
      await visitor.sees("/groups/g/settings", /Member timeout/);
      assert.doesNotMatch((await visitor.get("/groups/g/settings")).html, /value="(5m|now|default)"/);
    }),
);
