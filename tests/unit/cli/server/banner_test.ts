// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { banner } from "../../../../src/cli/server/banner.ts";
import { loadBrokerConfiguration } from "../../../../src/config/broker_config.ts";
import { sourceOfPairs } from "../../../../src/config/sources.ts";

function suggestedOptions(...pairs: string[]) {
  const source = sourceOfPairs("test", ["storePathRootDir=/nowhere", "tls.config.file=", ...pairs]);
  const { settings } = loadBrokerConfiguration({ overriding: [source] }).configuration;
  const facts = { nameServers: "127.0.0.1:9876", broker: { address: "" }, storeDirectory: "", settings };
  return /rmq topic create hello ?(.*)/.exec(banner(facts))![1];
}

test("the banner's command has the options that enforced TLS needs", () => {
  const enforcing = "tls.server.mode=enforcing";
  const certified = [enforcing, "tls.server.certPath=/a.pem", "tls.server.keyPath=/a.key"];
  assert.equal(suggestedOptions(), "");
  assert.equal(suggestedOptions(enforcing), "--tls-verify none");
  assert.equal(suggestedOptions(...certified, "tls.client.trustCertPath=/my ca"), "--tls-ca '/my ca'");
  assert.equal(
    suggestedOptions(
      ...certified,
      "tls.server.need.client.auth=require",
      "tls.client.certPath=/b.pem",
      "tls.client.keyPath=/b.key",
    ),
    "--tls-verify none --tls-cert /b.pem --tls-key /b.key",
  );
});
