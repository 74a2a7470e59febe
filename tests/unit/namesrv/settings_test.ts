// SPDX-License-Identifier: Apache-2.0
/** What the keys for a name server's start and connections do. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NameServerApi } from "../../../src/requests/name_server_api.ts";
import { startNameServer } from "../../../src/namesrv/name_server.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import type { Connection } from "../../../src/remoting/connection.ts";
import { withDirectory } from "../config/temp_directory.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { nameServerSettingsOf } from "../../harness/name_server_settings.ts";
import { until } from "../../harness/until.ts";

type Run = (api: NameServerApi, clock: ManualClock, connection: Connection) => Promise<void>;

function withNameServer(pairs: string[], run: Run) {
  return withDirectory(async (directory) => {
    const clock = new ManualClock();
    const server = await startNameServer(nameServerSettingsOf(directory, ...pairs), { clock });
    const client = new RemotingClient();
    try {
      const connection = await client.connection(server.address);
      await run(new NameServerApi(connection, 60_000), clock, connection);
    } finally {
      client.close();
      await server.stop();
    }
  });
}

test("a new name server can hold back routes until brokers have registered", () =>
  withNameServer(["needWaitForService=true", "waitSecondsForService=7"], async (api, clock) => {
    clock.advance(6999);
    await assert.rejects(api.topicRoute("T"), /not ready/);
    clock.advance(1);
    assert.equal(await api.topicRoute("T"), undefined);
  }));

test("an idle connection is closed", () =>
  withNameServer(["serverChannelMaxIdleTimeSeconds=20"], async (api, clock, connection) => {
    let isClosed = false;
    connection.onClose(() => isClosed = true);
    await api.topics();
    clock.advance(15_000);
    await api.topics();
    clock.advance(60_000);
    await until(() => isClosed);
  }));
