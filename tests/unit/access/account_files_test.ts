// SPDX-License-Identifier: Apache-2.0
/** Which files of ACL 1.0 are read, and when. */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { test } from "node:test";
import { onGroup, onTopic } from "../../../src/access/access.ts";
import { Accounts } from "../../../src/access/plain/accounts.ts";
import { parseAclFile } from "../../../src/access/plain/acl_file.ts";
import { migratedUser } from "../../../src/access/plain/migration.ts";
import { migratedUsers, openPlainAcl } from "../../../src/access/plain/open.ts";
import { plainScheme } from "../../../src/access/plain/scheme.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { hostAddress } from "../../../src/remoting/host_address.ts";
import fc from "../../harness/fast_check.ts";
import { logged } from "../../harness/logged.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { inDirectory } from "./closed_broker.ts";

const INVALID = "accounts: [";

test("only YAML files count, and a reload reports each change and each problem once", async (t) => {
  const home = mkdtempSync(join(tmpdir(), "rmq-accounts-"));
  t.after(() => rmSync(home, { recursive: true }));
  const write = (name: string, text: string) => {
    const path = join(home, "conf", "acl", name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
  };
  for (const name of ["..data/a.yml", "a.yml.bak"]) write(name, INVALID);
  for (const name of ["b/c.yml", "a.yaml"]) write(name, "");
  const accounts = new Accounts(home, "/conf/plain_acl.yml");
  assert.deepEqual([...accounts.files.keys()].map((path) => relative(join(home, "conf"), path)), [
    "acl/a.yaml",
    "acl/b/c.yml",
    "plain_acl.yml",
  ]);
  let changeCount = 0;
  accounts.onChange(() => changeCount++);
  const lines = await logged(() => {
    for (const text of ["", INVALID, INVALID, "globalWhiteRemoteAddresses: [10.0.0.1]", INVALID]) {
      write("a.yaml", text);
      accounts.reload();
    }
  });
  assert.deepEqual([changeCount, accounts.whiteAddresses, lines.length], [1, ["10.0.0.1"], 2]);
  assert.match(lines[0], /a\.yaml: .*the previous accounts stay in effect/s);
});

const accountOf = (accessKey: string, more = "") =>
  `- accessKey: ${accessKey}\n  secretKey: password-of-${accessKey}\n${more}`;

/** @param texts of `conf/acl/first.yml` and of the main file */
function openedIn(home: string, ...texts: string[]) {
  mkdirSync(join(home, "conf", "acl"), { recursive: true });
  const paths = ["conf/acl/first.yml", "conf/plain_acl.yml"].map((name) => join(home, name));
  for (const [at, text] of texts.entries()) writeFileSync(paths[at], text);
  const settings = {
    homeDirectory: home,
    plainAclFile: "conf/plain_acl.yml",
    brokerName: "a",
    clusterName: "C",
  };
  const { accounts, handlers } = openPlainAcl(settings as never, new ManualClock(), () => "a:10911");
  const ask = (code: number, fields = {}) => new MemoryConnection().ask(new Map(handlers), { code, fields });
  return { accounts, ask, paths };
}

test("the first of two accounts with one name counts, and a deletion takes all of them", () =>
  inDirectory(async (home) => {
    const first = `accounts:\n${accountOf("doubled", "  admin: true\n")}${accountOf("doubled")}${
      accountOf("another")
    }`;
    const lines = await logged(async () => {
      const { accounts, ask } = openedIn(home, first, `accounts:\n${accountOf("doubled")}`);
      assert.equal(accounts.byKey.get("doubled")!.isSuper, true);
      assert.equal((await ask(RequestCode.DELETE_ACL_CONFIG, { accessKey: "doubled" })).code, 0);
      assert.deepEqual([...accounts.byKey.keys()], ["another"]);
    });
    assert.match(lines[1], /plain_acl\.yml: ignoring a second account doubled/);
  }));

test("tools see the accounts and the version of each file, and a request keeps an edit that is not loaded yet", () =>
  inDirectory(async (home) => {
    const { ask, paths } = openedIn(home, `accounts:\n${accountOf("service")}`);
    writeFileSync(paths[0], `accounts:\n${accountOf("renamed")}`);
    await ask(RequestCode.UPDATE_GLOBAL_WHITE_ADDRS_CONFIG, { globalWhiteAddrs: " 10.0.0.1 ,,10.0.0.{2,3}" });
    const config = JSON.parse(
      new TextDecoder().decode((await ask(RequestCode.GET_BROKER_CLUSTER_ACL_CONFIG)).body as Uint8Array),
    );
    assert.deepEqual([config.globalWhiteAddrs, config.plainAccessConfigs[0].accessKey], [[
      "10.0.0.1",
      "10.0.0.{2,3}",
    ], "renamed"]);
    const { brokerAddr, version, allAclFileVersion } = (await ask(RequestCode.GET_BROKER_CLUSTER_ACL_INFO))
      .fields!;
    const versions = JSON.parse(allAclFileVersion);
    assert.deepEqual([brokerAddr, JSON.parse(version).counter, paths.map((path) => versions[path].counter)], [
      "a:10911",
      1,
      [0, 1],
    ]);
  }));

test("files that admit no client stop the start, and every white list is a warning", () =>
  inDirectory(async (home) => {
    assert.throws(() => openedIn(home, ""), /aclEnable=true, but there is no account in/);
    assert.throws(
      () => openPlainAcl({ homeDirectory: "" } as never, new ManualClock(), () => ""),
      /set that key or ROCKETMQ_HOME/,
    );
    const lines = await logged(() => {
      openedIn(home, `accounts:\n${accountOf("service")}`);
      const { accounts, paths } = openedIn(home, "globalWhiteRemoteAddresses: [10.0.0.1]");
      writeFileSync(
        paths[1],
        `accounts:\n${accountOf("service", "  whiteRemoteAddress: 10.0.0.2\n")}${accountOf("another")}`,
      );
      accounts.reload();
    });
    assert.deepEqual(
      lines,
      ["10.0.0.1", "10.0.0.1, 10.0.0.2"].map((list) =>
        `the white-listed addresses ${list} need neither a signature nor a permission`
      ),
    );
  }));

test("a request changes the fields of an account that it states, and admin always", () =>
  inDirectory(async (home) => {
    const { accounts, ask, paths } = openedIn(
      home,
      `accounts:\n${accountOf("another")}${accountOf("service")}`,
    );
    const configAfter = async (fields: object) => {
      const { code, remark } = await ask(RequestCode.UPDATE_AND_CREATE_ACL_CONFIG, {
        accessKey: "service",
        ...fields,
      });
      assert.equal(code, 0, remark);
      return accounts.byKey.get("service")!.config;
    };
    const stated = {
      secretKey: "01234567",
      whiteRemoteAddress: "10.0.0.1",
      defaultTopicPerm: "PUB",
      defaultGroupPerm: "SUB",
    };
    const whole = {
      accessKey: "service",
      ...stated,
      admin: true,
      topicPerms: ["a= PUB", "b=PUB|SUB"],
      groupPerms: ["g=SUB"],
    };
    assert.deepEqual(
      await configAfter({ ...stated, admin: "true", topicPerms: "a= PUB, b=PUB|SUB", groupPerms: "g=SUB" }),
      whole,
    );
    assert.deepEqual(
      await configAfter({ secretKey: "", defaultTopicPerm: "", defaultGroupPerm: "", groupPerms: "" }),
      { ...whole, admin: false, groupPerms: [] },
    );
    assert.match(readFileSync(paths[0], "utf8"), /secretKey: "01234567"/);
    assert.equal(accounts.byKey.get("another")!.config.defaultTopicPerm, "DENY");
    for (const field of ["defaultTopicPerm", "defaultGroupPerm", "topicPerms", "groupPerms"]) {
      assert.match(
        (await ask(RequestCode.UPDATE_AND_CREATE_ACL_CONFIG, { accessKey: "service", [field]: "x=ALL" }))
          .remark!,
        /error for x=ALL.\nUse DENY, PUB,/,
      );
    }
  }));

test("new accounts join those of the main file, which stays a link if it is one", () =>
  inDirectory(async (home) => {
    const target = join(home, "mounted.yml");
    writeFileSync(target, `accounts:\n${accountOf("service")}`);
    mkdirSync(join(home, "conf"));
    symlinkSync(target, join(home, "conf", "plain_acl.yml"));
    const { accounts, ask } = openedIn(home);
    const create = (accessKey: string) =>
      ask(RequestCode.UPDATE_AND_CREATE_ACL_CONFIG, { accessKey, secretKey: "password" });
    assert.deepEqual([(await create("1234567")).code, (await create("123456")).code], [0, 209]);
    assert.deepEqual([...accounts.byKey.keys()], ["service", "1234567"]);
    assert.match(readFileSync(target, "utf8"), /accessKey: "1234567"/);
  }));

test("the white lists of all files count, and an account's own only for that account", () =>
  inDirectory(async (home) => {
    const main = `globalWhiteRemoteAddresses: [10.0.0.3]\naccounts:\n${
      accountOf("service", "  whiteRemoteAddress: 10.0.0.4\n")
    }`;
    const scheme = plainScheme(
      openedIn(home, "globalWhiteRemoteAddresses: [10.0.0.1, ~, 10.0.0.2]", main).accounts,
      undefined,
    );
    const whiteFor = (username?: string) =>
      [1, 2, 3, 4, 5].filter((last) =>
        scheme.waived({ username, source: hostAddress(`10.0.0.${last}`, 1), request: "" }).authentication
      );
    assert.deepEqual([whiteFor("service"), whiteFor("unknown"), whiteFor()], [[1, 2, 3, 4], [1, 2, 3], [
      1,
      2,
      3,
    ]]);
    const { accounts } = openedIn(home, "globalWhiteRemoteAddresses: [~, 10.0.0.1]", "");
    assert.deepEqual([accounts.whiteAddresses, plainScheme(accounts, undefined).lacksUsers()], [
      ["10.0.0.1"],
      true,
    ]);
  }));

test("a migrated user may send and consume what its account may, for any defaults and entries", () => {
  const words = ["DENY", "PUB", "SUB", "PUB|SUB", "SUB|PUB"];
  const topics = ["T", "other", "xy", "RMQ_SYS_TRACE_TOPIC"];
  const needs = [
    ...topics.flatMap((topic) => [onTopic(topic, "Pub"), onTopic(topic, "Sub")]),
    onGroup("G", "Sub"),
    onGroup("other", "Sub"),
  ];
  fc.assert(
    fc.property(
      fc.array(fc.constantFrom(...words), { minLength: 5, maxLength: 5 }),
      fc.boolean(),
      ([topic, group, ofT, ofG, ofTrace], hasTrace) => {
        const entries = [
          `T=${ofT}`,
          '"x*=PUB"',
          '"=PUB"',
          ...hasTrace ? [`RMQ_SYS_TRACE_TOPIC=${ofTrace}`] : [],
        ];
        const more =
          `  defaultTopicPerm: ${topic}\n  defaultGroupPerm: ${group}\n  topicPerms: [${entries}]\n  groupPerms: [G=${ofG}]\n`;
        const [account] = parseAclFile(`accounts:\n${accountOf("service", more)}`).accounts;
        const scheme = plainScheme({ byKey: new Map([["service", account]]) } as never, undefined);
        const { rules, isSuper } = migratedUser(account);
        assert.deepEqual(
          needs.map((need) => rules.deciding(need, undefined)?.decision === "Allow"),
          needs.map((need) => scheme.denial("service", need, {} as never) === undefined),
        );
        assert.ok(!isSuper);
      },
    ),
    { numRuns: 60 },
  );
});

test("each word of ACL 1.0 grants what it says, and a migration warns that white lists end", () =>
  inDirectory(async (home) => {
    const more =
      "  admin: true\n  whiteRemoteAddress: 10.0.0.1\n  topicPerms: [a=DENY, b=PUB, c=SUB, d=PUB|SUB, e=SUB|PUB, f=ANY]\n";
    const { accounts } = openedIn(home, `accounts:\n${accountOf("service", more)}`);
    assert.deepEqual([...accounts.byKey.get("service")!.permissions.values()].map(String), [
      "",
      "Pub",
      "Sub",
      "Pub,Sub",
      "Pub,Sub",
      "",
    ]);
    const lines = await logged(() =>
      assert.ok(migratedUsers({ homeDirectory: home, plainAclFile: "none.yml" } as never)[0].isSuper)
    );
    assert.match(lines.join("\n"), /unknown permission "ANY".*\n.*10\.0\.0\.1 need a user in ACL 2\.0/);
  }));

test("topics and groups have defaults of their own, and a migration adds a denial only where a default would grant more", () => {
  const more =
    "  defaultTopicPerm: PUB\n  defaultGroupPerm: SUB\n  topicPerms: [wider=PUB|SUB, other=SUB, closed=DENY]\n";
  const [account] = parseAclFile(`accounts:\n${accountOf("service", more)}`).accounts;
  const scheme = plainScheme({ byKey: new Map([["service", account]]) } as never, undefined);
  const needs = [
    onTopic("T", "Pub"),
    onTopic("T", "Sub"),
    onGroup("G", "Sub"),
    onGroup("RMQ_SYS_TRACE_TOPIC", "Pub"),
  ];
  assert.deepEqual(needs.map((need) => scheme.denial("service", need, {} as never) === undefined), [
    true,
    false,
    true,
    false,
  ]);
  const defaults = migratedUser(account).rules.list.filter(({ policyType }) => policyType === "Default");
  assert.deepEqual([defaults.map(({ resource }) => resource), account.isDisabled], [[
    "Topic:other",
    "Group:*",
    "Topic:*",
  ], false]);
});

test("a white list goes only to one of the broker's own files, and keeps what is between braces", () =>
  inDirectory(async (home) => {
    const { accounts, ask, paths } = openedIn(home, `accounts:\n${accountOf("service")}`);
    const put = (aclFileFullPath: string) =>
      ask(RequestCode.UPDATE_GLOBAL_WHITE_ADDRS_CONFIG, {
        aclFileFullPath,
        globalWhiteAddrs: "10.0.0.{1,22,33}",
      });
    assert.match(
      (await put(join(home, "other.yml"))).remark!,
      /other\.yml is not one of this broker's ACL files/,
    );
    await put(paths[0]);
    assert.deepEqual(accounts.files.get(paths[0])!.whiteAddresses, ["10.0.0.{1,22,33}"]);
  }));
