// SPDX-License-Identifier: Apache-2.0
/** Everything in the released command line and client API must still exist. Additions are allowed. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import * as client from "../../../src/client/mod.ts";
import { brokerKeys } from "../../../src/config/broker_settings.ts";
import { nameServerRoleKeys } from "../../../src/config/name_server_settings.ts";
import { Rmq } from "./admin/rmq.ts";

const read = (path: string) => readFileSync(new URL(path, import.meta.url), "utf8");

/** The fixture's `KIND NAME: ITEM…` lines of one kind. */
function released(kind: string): [name: string, items: string[]][] {
  const lines = [
    ...read("../../golden/released_surface.txt").matchAll(new RegExp(`^${kind} (.+?):(.*)`, "gm")),
  ];
  assert.ok(lines.length > 0, kind);
  return lines.map(([, name, items]) => [name, items.match(/\S+/g) ?? []]);
}

test("released commands keep their options and documented JSON keys", async () => {
  const sets = new Map(released("set"));
  for (const [path, items] of released("rmq")) {
    const help = await new Rmq("").ok(...path.split(" "), "--help");
    const present = new Set(help.split("With --json:")[1]?.match(/"\w+"/g));
    for (const [, short, long, value] of help.matchAll(/^ {2}(?:(-\w,) | {4})(--[\w-]+)( \S)?/gm)) {
      const option = value === undefined ? long : `${long}=`;
      present.add(option).add(`${short ?? ""}${option}`);
    }
    const missing = items.flatMap((item) => sets.get(item) ?? item).filter((item) => !present.has(item));
    assert.deepEqual(missing, [], `rmq ${path} lost ${missing.join(" ")}`);
  }
});

test("released client classes keep their public methods", () => {
  for (const [name, members] of released("class")) {
    const exported = client[name as keyof typeof client];
    assert.equal(typeof exported, "function", name);
    for (const member of members) {
      const [, isStatic, key] = /^(static\.)?(.+)/.exec(member)!;
      assert.ok(key in (isStatic ? exported : exported.prototype), `${name}.${key}`);
    }
  }
});

test("released client types are still exported", () => {
  const source = read("../../../src/client/mod.ts");
  for (const [name] of released("type")) {
    assert.match(source, new RegExp(`^export [^;]*\\b${name}(,| })`, "m"));
  }
});

test("released configuration keys keep their effect", () => {
  const keysOf = { broker: brokerKeys, namesrv: nameServerRoleKeys };
  for (const [role, names] of released("keys")) {
    assert.deepEqual(names.filter((name) => keysOf[role][name]?.support !== "supported"), [], role);
  }
});
