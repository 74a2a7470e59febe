// SPDX-License-Identifier: Apache-2.0
/** A deployed cluster becomes the copy of another one, and takes over from it. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "../../../harness/until.ts";
import { Child, PATIENCE_MS } from "../../../harness/processes/child.ts";
import { OWN_IP } from "../network.ts";
import { CONTEXT, type Life } from "./life.ts";

const UNIT = "rmq-prod.east.mirror.service";
const PASSWORD = "password-of-east";

export async function mirrorAnotherCluster(life: Life): Promise<void> {
  const { folder, machines } = life;
  const hosts = life.hosts.slice(1, 3);
  const settings = [
    ...[`brokerIP1=${OWN_IP}`, "authenticationEnabled=true"],
    `initAuthenticationUser=${JSON.stringify({ username: "admin", password: PASSWORD })}`,
    ...["grpcServerPort=-1", "mqttPort=-1", "amqpPort=-1", "consolePort=0"],
  ].flatMap((pair) => ["--set", pair]);
  const east = new Child(life.executable, ["standalone", "--store", join(folder.home, "east"), ...settings], {
    name: "east",
  });
  const secret = join(folder.path, "secrets/east.secret");
  writeFileSync(secret, PASSWORD);
  const nameServer = `${OWN_IP}:9876`;
  await folder.ok(
    "context",
    "add",
    "east",
    "-n",
    nameServer,
    "--access-key",
    "admin",
    "--secret-key-file",
    secret,
  );
  const atEast = (...args: string[]) => folder.run(...args, "--context", "east");
  await eventually(async () => (await atEast("topic", "create", "legacy")).status === 0, PATIENCE_MS);
  const copies = async (body: string) => {
    assert.equal((await atEast("message", "send", "legacy", body)).status, 0);
    await eventually(
      async () => (await folder.run("message", "tail", "legacy", ...CONTEXT)).out.includes(body),
      PATIENCE_MS,
    );
  };

  folder.edit("mirrors", [{
    from: "east",
    topics: ["leg*"],
    hosts: hosts.map(({ ip }) => ip),
    nameServers: [nameServer],
    accessKey: "admin",
    secretKeyFile: "secrets/east.secret",
  }]);
  assert.doesNotMatch(await life.succeeds("deploy"), /Restarting/);
  await life.isUpToDate();
  await copies("first");
  machines.run(hosts[0], `systemctl kill --signal KILL ${UNIT}; systemctl stop ${UNIT}`);
  await copies("second");

  writeFileSync(secret, `${PASSWORD}\n`);
  assert.match(await life.succeeds("deploy"), /Starting east.mirror on .*Restarting east.mirror on /s);
  await copies("third");
  await folder.ok("mirror", "cutover", "--from", "east", "--to", "prod", "--yes");
  await life.rmq("message", "send", "legacy", "fourth");

  folder.edit("mirrors", []);
  await life.succeeds("deploy");
  for (const host of hosts) {
    assert.doesNotMatch(
      machines.run(host, "ls /srv/*/etc/prod; systemctl list-units --all 'rmq-*'"),
      /mirror/,
    );
  }
  await life.rmq("topic", "delete", "legacy", "--yes");
  await east.stop();
}
