// SPDX-License-Identifier: Apache-2.0
/** The options by which commands set attributes of topics and groups. */
import { type NamedSetting, parseSettings } from "../../admin/attribute_settings.ts";
import type { Given, Options } from "../command/args.ts";
import { pairOption } from "./command.ts";

const BY_NAME = {
  attribute: { value: "NAME=VALUE", multiple: true, help: "Set an attribute; may be repeated" },
  "delete-attribute": { value: "NAME", multiple: true, help: "Delete an attribute; may be repeated" },
} as const satisfies Options;

/** One option for each setting, which only `givenAttributes` reads, and those for any attribute. */
export function attributeOptions(settings: readonly NamedSetting[]): typeof BY_NAME {
  const own = settings.map(({ option, placeholder, help }) => [option, { value: placeholder, help }]);
  return { ...Object.fromEntries(own), ...BY_NAME };
}

/** @throws UsageError */
export function givenAttributes(settings: readonly NamedSetting[], given: Given<typeof BY_NAME>) {
  const options: Readonly<Record<string, unknown>> = given;
  const typed = settings.flatMap((setting) => {
    const text = options[setting.option];
    return typeof text === "string" ? [{ setting, text, place: `--${setting.option}` }] : [];
  });
  const { values, cleared } = parseSettings(typed, Date.now());
  const byName = given.attribute.map((text) => pairOption("--attribute", text));
  return { values: new Map([...byName, ...values]), deleted: given["delete-attribute"], cleared };
}
