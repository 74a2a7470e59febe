// SPDX-License-Identifier: Apache-2.0
/** Access control. Applications run as the user `team`. */
import { Producer } from "../../../../../src/client/mod.ts";
import { type Feature, pick } from "../feature.ts";
import { Group } from "../group.ts";
import { PASSWORD_FILE } from "../operator.ts";
import { connectionOf, TOPIC } from "../producers.ts";
import { sleep } from "../runtime/process.ts";
import { ROOT } from "../servers.ts";

export const accessControl: Feature = {
  name: "access control",
  chance: 0.3,
  keys: [
    "authenticationEnabled=true",
    "authorizationEnabled=true",
    `initAuthenticationUser=${JSON.stringify({ username: ROOT.accessKey, password: ROOT.secretKey })}`,
    `innerClientAuthenticationCredentials=${JSON.stringify(ROOT)}`,
  ],
  async setUp({ operator }) {
    await operator.define(`user create team --password-file ${PASSWORD_FILE}`);
    await operator.define("acl allow team --send * --consume * --group *");
  },
  act(world) {
    world.tell("a user who does not exist tries to send");
    world.spawn("stranger", async (process) => {
      const producer = new Producer({ ...connectionOf(world, "stranger"), group: "shop", retries: 0 });
      const sent = await producer.on("error", () => {}).send({ topic: TOPIC, body: "x" }).catch(() =>
        undefined
      );
      if (sent !== undefined) world.model.fail("stranger", `${sent.brokerName} stores a stranger's message`);
      process.kill();
    });
  },
};

/** A group must get nothing that is sent while its user lacks the right, until the right is back. */
export const revocations: Feature = {
  name: "revocations",
  chance: 0.7,
  needs: ["access control"],
  async setUp(world, random) {
    await world.operator.define(`user create guest --password-file ${PASSWORD_FILE}`);
    await world.operator.define(`acl allow guest --consume ${TOPIC} --group guests`);
    await new Group(world, "guests", pick(random, ["pull", "pop"] as const), "guest").create();
  },
  act({ operator, model, groups }, random) {
    const [revoke, grant] = pick(random, [
      ["user update guest --status disable", "user update guest --status enable"],
      [`acl deny guest --consume ${TOPIC} --replace`, `acl allow guest --consume ${TOPIC} --replace`],
    ]);
    operator.begin(async () => {
      const excuse = groups.find(({ name }) => name === "guests")!.beginLosingResponses("revocation");
      if ((await operator.change(revoke)).isDone) model.setRight("guests", false);
      await sleep(random.between(1000, 15_000));
      model.setRight("guests", true);
      await operator.insist(grant);
      excuse.end();
    });
  },
};
