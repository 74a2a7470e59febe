// SPDX-License-Identifier: Apache-2.0
/** The fields by which forms set attributes of topics and groups. */
import {
  type Configured,
  type NamedSetting,
  parseSettings,
  settingText,
  settingTexts,
} from "../../admin/attribute_settings.ts";
import type { View } from "../view.ts";
import { common, type Field, type Input } from "./change.ts";

/** @param configs of each broker; empty for a new topic or group */
export function attributeFields(
  view: View,
  settings: readonly NamedSetting[],
  configs: readonly Configured[],
): Field[] {
  const { t } = view;
  return [
    ...settings.map((setting) => fieldOf(view, setting, configs)),
    {
      name: "attributes",
      label: t("Attributes to set", "要设置的属性"),
      kind: "lines",
      hint: t("One name=value per line", "每行一个 name=value"),
      isRare: true,
    },
    { name: "deletedAttributes", label: t("Attributes to delete", "要删除的属性"), isRare: true },
  ];
}

/** A default is not filled in: submitting it would store an attribute, which an Apache broker may not know. */
function fieldOf({ t }: View, setting: NamedSetting, configs: readonly Configured[]): Field {
  const { option, label, hint, choices, isRare, defaultText } = setting;
  const field = {
    name: option,
    label: t(...label),
    ...hint && { hint: t(...hint) },
    ...isRare && { isRare },
  };
  if (choices === undefined) {
    const text = common(configs.map((config) => settingText(setting, config)));
    return { ...field, value: text === defaultText ? undefined : text };
  }
  const current = settingTexts(setting, configs);
  const unset = configs.length === 0
    ? t("default", "默认")
    : t(`unchanged (${current})`, `不变（${current}）`);
  return { ...field, choices: [["", unset], ...choices.map(([text, name]) => [text, t(...name)] as const)] };
}

/** An attribute that the reader has named wins over its own field, which may have been filled in. */
export function enteredAttributes(view: View, settings: readonly NamedSetting[], input: Input) {
  const [byName, deleted] = [input.pairs("attributes"), input.words("deletedAttributes")];
  const typed = settings.flatMap((setting) => {
    const text = input.text(setting.option);
    if (text === undefined || byName.has(setting.name) || deleted.includes(setting.name)) return [];
    return [{ setting, text, place: view.t(...setting.label) }];
  });
  const { values, cleared } = parseSettings(typed, input.nowMs);
  return { values: new Map([...byName, ...values]), deleted, cleared };
}
