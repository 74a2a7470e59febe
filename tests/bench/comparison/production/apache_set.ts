// SPDX-License-Identifier: Apache-2.0
/** Three brokers of Apache in controller mode. Only clients use TLS: Apache's replication has none. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { adminPeer } from "../../../../src/requests/ask.ts";
import { Authority } from "../../../harness/certificates.ts";
import { eventually } from "../../../harness/until.ts";
import { startJava } from "../../../harness/processes/apache.ts";
import { type Child, PATIENCE_MS } from "../../../harness/processes/child.ts";
import { accessControlKeys } from "../../../harness/closed_broker.ts";
import { freePort } from "../../../harness/processes/ports.ts";
import { BROKER_NAME } from "../../grpc/messages.ts";
import { APACHE_VERSION, writeBrokerFile } from "../../peers.ts";
import type { BrokerSet } from "./rmq_set.ts";

const ADMIN = { accessKey: "operator", secretKey: "the-password-of-the-operator" };
const MEMBER_COUNT = 3;
/** Four JVMs start at once, perhaps on a busy machine. */
const START_MS = 600_000;

/** @param owner ends the servers */
export async function startApacheSet(directory: string, owner: AsyncDisposableStack): Promise<BrokerSet> {
  const own = (child: Child) => owner.adopt(child, async () => void await child.kill());
  const ca = new Authority(directory);
  const { certPath, keyPath } = ca.issue("server", { isRsa: true });
  const systemProperties = {
    "tls.server.mode": "permissive",
    "tls.test.mode.enable": "false",
    "tls.server.certPath": certPath,
    "tls.server.keyPath": keyPath,
  };
  const [nameServerPort, controllerPort] = [await freePort(), await freePort()];
  const nameServer = own(await startNameServer(join(directory, "namesrv"), nameServerPort, controllerPort));
  await nameServer.waitForLine(/boot success/, START_MS);
  const members: { address: string; child: Child }[] = [];
  for (let index = 0; index < MEMBER_COUNT; index++) {
    const home = join(directory, `broker-${index}`);
    const { file, port } = await writeBrokerFile(home, BROKER_NAME, "ASYNC_FLUSH", {
      ...accessControlKeys(ADMIN),
      authConfigPath: join(home, "auth"),
      namesrvAddr: `127.0.0.1:${nameServerPort}`,
      brokerIP2: "127.0.0.1",
      haListenPort: `${await freePort()}`,
      enableControllerMode: "true",
      controllerAddr: `127.0.0.1:${controllerPort}`,
      allAckInSyncStateSet: "true",
      minInSyncReplicas: "2",
      // After the default of 200 ms, a cold broker rejects most of 512 sends, and so never warms up their path.
      waitTimeMillsInSendQueue: "60000",
    });
    const options = { name: `apache-${index}`, home, jvm: ["-Xms2g", "-Xmx2g"], systemProperties };
    const main = "org.apache.rocketmq.broker.BrokerStartup";
    members.push({
      address: `127.0.0.1:${port}`,
      child: own(await startJava(APACHE_VERSION, main, ["-c", file], options)),
    });
  }
  await Promise.all(members.map(({ child }) => child.waitForLine(/boot success/, START_MS)));
  const client = new RemotingClient({ credentials: ADMIN });
  owner.defer(() => client.close());
  const address = await masterOfWholeSet(client, `127.0.0.1:${controllerPort}`);
  return {
    address,
    pid: members.find((member) => member.address === address)!.child.pid,
    pids: [nameServer.pid, ...members.map(({ child }) => child.pid)],
    caFile: ca.certPath,
    admin: adminPeer(client, address, PATIENCE_MS),
  };
}

/** With the controller inside. */
function startNameServer(home: string, listenPort: number, controllerPort: number): Promise<Child> {
  const file = join(home, "namesrv.properties");
  const keys = {
    bindAddress: "127.0.0.1",
    listenPort,
    enableControllerInNamesrv: true,
    controllerDLegerGroup: "bench",
    controllerDLegerPeers: `n0-127.0.0.1:${controllerPort}`,
    controllerDLegerSelfId: "n0",
    controllerStorePath: home,
    mappedFileSize: 4 << 20,
  };
  mkdirSync(home);
  writeFileSync(file, Object.entries(keys).map(([key, value]) => `${key}=${value}\n`).join(""));
  const options = { name: "apache-namesrv", home, jvm: ["-Xmx256m"] };
  return startJava(APACHE_VERSION, "org.apache.rocketmq.namesrv.NamesrvStartup", ["-c", file], options);
}

/** Waits until all members are in sync. */
async function masterOfWholeSet(client: RemotingClient, controller: string): Promise<string> {
  const request = { code: RequestCode.CONTROLLER_GET_REPLICA_INFO, fields: { brokerName: BROKER_NAME } };
  let master = "";
  await eventually(async () => {
    const { fields, body } = await client.request(controller, request, PATIENCE_MS);
    master = fields?.masterAddress ?? "";
    return body !== null && JSON.parse(new TextDecoder().decode(body)).syncStateSet.length === MEMBER_COUNT;
  }, START_MS);
  return master;
}
