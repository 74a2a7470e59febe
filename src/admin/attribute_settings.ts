// SPDX-License-Identifier: Apache-2.0
/** Reads and shows the attributes that have a setting, for commands and the console alike. */
import { UsageError } from "../base/usage_error.ts";
import {
  type Attribute,
  type AttributeSetting,
  GROUP_ATTRIBUTES,
  TOPIC_ATTRIBUTES,
} from "../protocol/attributes.ts";

export interface NamedSetting extends AttributeSetting {
  /** The attribute's name. */
  readonly name: string;
}

export type Configured = { readonly attributes: ReadonlyMap<string, string> };

export const TOPIC_SETTINGS = settingsIn(TOPIC_ATTRIBUTES);
export const GROUP_SETTINGS = settingsIn(GROUP_ATTRIBUTES);

function settingsIn(attributes: ReadonlyMap<string, Attribute>): readonly NamedSetting[] {
  return [...attributes].flatMap(([name, { setting }]) =>
    setting === undefined ? [] : [{ ...setting, name }]
  );
}

/** What was typed for a setting. */
export interface TypedSetting {
  readonly setting: NamedSetting;
  readonly text: string;
  /** The option or field, for an error message. */
  readonly place: string;
}

/** @returns the values to store, and the attributes to remove where they exist @throws UsageError */
export function parseSettings(
  typed: readonly TypedSetting[],
  nowMs: number,
): { values: Map<string, string>; cleared: string[] } {
  const values = new Map<string, string>();
  const cleared: string[] = [];
  for (const { setting, text, place } of typed) {
    const value = setting.parse(text, nowMs);
    if (value !== undefined) values.set(setting.name, value);
    else if (text === setting.defaultText) cleared.push(setting.name);
    else throw new UsageError(`${place} takes ${setting.takes}, not ${text}.`);
  }
  return { values, cleared };
}

export function settingText({ name, format, defaultText }: NamedSetting, { attributes }: Configured): string {
  const value = attributes.get(name);
  if (value === undefined) return defaultText;
  return format === undefined ? value : format(value) ?? defaultText;
}

/** Each different text of the brokers. */
export function settingTexts(setting: NamedSetting, configs: readonly Configured[]): string {
  return [...new Set(configs.map((config) => settingText(setting, config)))].join(", ");
}

/** The settings for which some broker has another value than the default. */
export function changedSettings(
  settings: readonly NamedSetting[],
  configs: readonly Configured[],
): NamedSetting[] {
  return settings.filter((setting) =>
    configs.some((one) => settingText(setting, one) !== setting.defaultText)
  );
}

/** A phrase, in English and Chinese, for each changed setting that has one. */
export function settingSummaries(settings: readonly NamedSetting[], configs: readonly Configured[]) {
  return changedSettings(settings, configs).flatMap((setting) =>
    setting.summary === undefined ? [] : [setting.summary(settingTexts(setting, configs))]
  );
}
