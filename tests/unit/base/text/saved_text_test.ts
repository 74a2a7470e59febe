// SPDX-License-Identifier: Apache-2.0
/** Every kind of file that people save, in every form that their editors write. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { Accounts } from "../../../../src/access/plain/accounts.ts";
import { savedBytes, savedLines } from "../../../../src/base/text/saved_text.ts";
import { CertificateFiles } from "../../../../src/base/tls/certificate_files.ts";
import { readContexts } from "../../../../src/cli/admin/contexts.ts";
import { credentialsOf } from "../../../../src/cli/command/credentials.ts";
import { loadBrokerConfiguration } from "../../../../src/config/broker_config.ts";
import { changeConfigFile } from "../../../../src/config/config_file.ts";
import { loadProxyConfiguration } from "../../../../src/config/proxy_config.ts";
import { withDirectory } from "../../config/temp_directory.ts";
import { opensslTest, withAuthority } from "../../../harness/certificates.ts";

function formsOf(text: string): Buffer[] {
  return ["\n", "\r\n", "\r"].flatMap((end) =>
    ["", "\ufeff"].flatMap((mark) => {
      const saved = mark + text.replaceAll("\n", end);
      return [Buffer.from(saved), Buffer.from(saved, "utf16le"), Buffer.from(saved, "utf16le").swap16()];
    })
  );
}

function inEachForm(path: string, text: string, check: (path: string) => void): void {
  mkdirSync(dirname(path), { recursive: true });
  for (const form of formsOf(text)) {
    writeFileSync(path, form);
    check(path);
  }
}

test("lines are the same in every form, and other bytes stay as they are", () => {
  for (const form of formsOf('{"id": 1}\n订单 😀\n')) {
    assert.deepEqual(savedLines(form).map(String), ['{"id": 1}', "订单 😀"]);
  }
  const lines = savedLines(Buffer.from("\xc3\xfb\ra\0b\nc\n", "latin1"));
  assert.deepEqual(lines.map((line) => line.toString("latin1")), ["\xc3\xfb\ra\0b", "c"]);
  assert.throws(() => savedBytes(Buffer.from("\ufeffab", "utf16le").subarray(0, 5)), /cut off/);
  assert.throws(() => savedBytes(Buffer.from("fffe000061000000", "hex")), /UTF-32/);
});

test("configuration files, contexts, accounts and keys are read in every form", () =>
  withDirectory((home) => {
    inEachForm(join(home, "b.conf"), "# 名\nbrokerName=甲\nnamesrvAddr=a：9876；b:9876\n", (file) => {
      changeConfigFile(file, new Map([["listenPort", "7"]]));
      const { brokerName, nameServerAddresses, listenPort } =
        loadBrokerConfiguration({ file }).configuration.settings;
      assert.deepEqual([brokerName, nameServerAddresses, listenPort], ["甲", ["a:9876", "b:9876"], 7]);
    });
    inEachForm(
      join(home, "p.json"),
      `{\n// servers\n"namesrvAddr": "a:1", /* port */\ngrpcServerPort: '7',\n}\n`,
      (file) => {
        assert.equal(loadProxyConfiguration({ file }).settings.grpcPort, 7);
      },
    );
    inEachForm(join(home, "rmq", "contexts.json"), '{\n"contexts": {"生产": {"namesrv": "a:1"}}}\n', () => {
      assert.deepEqual([...readContexts({ XDG_CONFIG_HOME: home }).contexts.keys()], ["生产"]);
    });
    inEachForm(
      join(home, "plain_acl.yml"),
      "accounts:\n- accessKey: rocketmq\n  secretKey: 12345678\n",
      () => {
        assert.deepEqual([...new Accounts(home, "plain_acl.yml").byKey.keys()], ["rocketmq"]);
      },
    );
    const keys = { accessKey: "me", secretKey: "hush" };
    inEachForm(join(home, "conf", "tools.yml"), "accessKey: me\nsecretKey: hush\n", () => {
      assert.deepEqual(credentialsOf({}, { ROCKETMQ_HOME: home }), keys);
    });
    inEachForm(join(home, "secret"), "hush\n", (path) => {
      assert.deepEqual(credentialsOf({ "access-key": "me", "secret-key-file": path }), keys);
    });
  }));

opensslTest("certificates are read in every form", () =>
  withAuthority((ca) => {
    inEachForm(ca.certPath, readFileSync(ca.certPath, "utf8"), (trustCertPath) => {
      assert.equal(new CertificateFiles({ trustCertPath }).current.trusted.length, 1);
    });
  }));
