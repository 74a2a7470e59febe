// SPDX-License-Identifier: Apache-2.0
/** A member that is promoted closes its AMQP connections, just when the former master's clients restore theirs. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { parseAddress } from "../../src/remoting/host_address.ts";
import { PAIRS } from "../unit/amqp/world.ts";
import { startTestCluster } from "../harness/cluster.ts";
import { installOrSkip, notAllInterop, testUnless } from "../harness/skips.ts";
import { until } from "../harness/until.ts";
import { PATIENCE_MS } from "../harness/processes/child.ts";
import { fetchQpid, startQpid } from "./jms/qpid.ts";
import { PopRequests } from "../harness/pop_requests.ts";
import { Workspace } from "../harness/processes/servers.ts";

const noQpid = notAllInterop ?? await installOrSkip("Qpid JMS", () => fetchQpid("jakarta"));
const COORDINATOR_NAME = "qpid-jms:coordinator";

testUnless(noQpid)(
  "Qpid JMS goes on if a broker stops while it restores a transacted session",
  { timeout: 300_000 },
  async () => {
    await using cleanup = new AsyncDisposableStack();
    const workspace = cleanup.adopt(await Workspace.create(), (one) => one.remove());
    const cluster = cleanup.adopt(await startTestCluster(...PAIRS), (one) => one.stop());
    const clients: Socket[] = [];
    let isDeclareHeld = false;
    // The second connection stalls between the attach of its coordinator and its first declare.
    const gateway = createServer((client) => {
      const stalls = clients.push(client) === 2;
      const broker = connect(parseAddress(cluster.broker.protocols.get("amqp")!.address));
      let hasAttached = false;
      client.on("data", (chunk) => {
        if (stalls && hasAttached) isDeclareHeld = true;
        else broker.write(chunk);
        hasAttached ||= chunk.includes(COORDINATOR_NAME);
      });
      client.on("error", () => {}).on("close", () => broker.destroy());
      broker.on("error", () => client.destroy()).pipe(client);
    });
    await once(gateway.listen(0, "127.0.0.1"), "listening");
    cleanup.defer(() => void gateway.close());
    const url = `amqp://127.0.0.1:${(gateway.address() as AddressInfo).port}`;
    const source = new URL("jms/Recovering.java", import.meta.url);
    const java = await startQpid("jakarta", source, await workspace.directory("jms"), url);
    cleanup.defer(async () => void await java.kill());
    await java.waitForLine(/^started/);

    clients[0].destroy();
    await until(() => isDeclareHeld, PATIENCE_MS);
    await cluster.restartBroker();
    const { address, name } = cluster.broker;
    await cleanup.adopt(new PopRequests(address, name), (one) => one.close()).send("ring", ["after"]);
    await java.waitForLine(/^got after/);
  },
);
