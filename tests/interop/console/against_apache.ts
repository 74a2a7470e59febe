// SPDX-License-Identifier: Apache-2.0
/** Checks of the console that run inside tests which have Apache servers running anyway. */
import assert from "node:assert/strict";
import { openConsole } from "../../../src/cli/server/console.ts";
import { linkOf, type ROOT, Visitor } from "../../unit/console/scene.ts";
import { eventually } from "../../harness/until.ts";

async function visiting(
  nameServers: string,
  credentials: typeof ROOT | undefined,
  use: (visitor: Visitor) => Promise<void>,
) {
  const site = { port: 0, bindAddress: "127.0.0.1", isReadOnly: false, roundMs: 1000 };
  const { url, stop } = await openConsole({ nameServers, timeoutMs: 30_000, credentials }, site);
  await use(new Visitor(url)).finally(stop);
}

/** Expects a Java consumer of the group `billing` that has consumed from `orders`. */
export function consoleShowsJavaConsumer(nameServers: string): Promise<void> {
  return visiting(nameServers, undefined, async (visitor) => {
    await visitor.sees("/topics/orders", /2 queues.*TagA/);
    const member = linkOf(await visitor.sees("/groups/billing", /Consumers 1 .*JAVA/), "[^<]*@[^<]*");
    await visitor.sees(
      `${member}?threads=1`,
      /ConsumeMessageThread.*orders \(TagA \|\| TagB\).*PROP_CLIENT_VERSION/,
    );
  });
}

export function consoleLogsIn(nameServers: string, admin: typeof ROOT, broker: string): Promise<void> {
  return visiting(nameServers, admin, async (visitor) => {
    await eventually(async () => (await visitor.logIn({ ...admin, secretKey: "wrong" })).status === 401);
    await visitor.logIn(admin);
    await visitor.sees("/topics", /New topic/);
    // Apache reports these settings with their passwords.
    for (const path of [`/brokers/${broker}?name=authentication`, "/api/broker/config/get"]) {
      assert.ok(!(await visitor.sees(path, /initAuthenticationUser/)).html.includes(admin.secretKey));
    }
    await visitor.change("/new/user", { name: "onlooker", password: "only looking", type: "Normal" });
    await eventually(async () =>
      (await visitor.logIn({ accessKey: "onlooker", secretKey: "only looking" })).status === 303
    );
    assert.doesNotMatch((await visitor.sees("/topics", /Log out onlooker/)).text, /New topic/);
  });
}
