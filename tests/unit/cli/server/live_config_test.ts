// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { liveConfig } from "../../../../src/cli/server/live_config.ts";
import { loadBrokerConfiguration } from "../../../../src/config/broker_config.ts";
import { sourceOfPairs } from "../../../../src/config/sources.ts";
import { withDirectory } from "../../config/temp_directory.ts";
import { testMachine } from "../../config/test_machine.ts";

test("changing a key reports when it takes effect and what would override it", () =>
  withDirectory((directory) => {
    const pairs = [`storePathRootDir=${directory}`, "flushDiskType=ASYNC_FLUSH"];
    const overriding = [sourceOfPairs("--set", pairs)];
    const config = liveConfig(loadBrokerConfiguration({ overriding, machine: testMachine }).configuration);
    const change = (text: string) => config.update(config.parse(text));
    assert.equal(change("fileReservedTime=48"), undefined);
    assert.equal(
      change("flushDiskType=SYNC_FLUSH"),
      "From the next start: flushDiskType. At the next start --set sets flushDiskType to ASYNC_FLUSH again.",
    );
    mkdirSync(join(directory, "config", "broker.properties.tmp"));
    assert.match(
      change("fileReservedTime=24") ?? "",
      /^The change lasts only until the next start: .* can't be written/,
    );
  }));
