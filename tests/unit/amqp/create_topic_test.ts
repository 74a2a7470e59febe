// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { createTopic } from "../../../src/amqp/cluster/create_topic.ts";
import type { AdminPeer } from "../../../src/requests/ask.ts";
import { putTopic, topicConfigOf } from "../../../src/requests/topics.ts";
import { Perm, topicConfig } from "../../../src/protocol/bodies/topic_config.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { amqpTest } from "./world.ts";

const UNKNOWN_CODE = 56_799;

/** The master as Apache's or an earlier rmq, which don't know the request. */
function withoutAutoCreate(master: AdminPeer): AdminPeer {
  return {
    ...master,
    peer: {
      request(request, timeoutMs) {
        const code = request.code === RequestCode.AUTO_CREATE_TOPIC ? UNKNOWN_CODE : request.code;
        return master.peer.request({ ...request, code }, timeoutMs);
      },
    },
  };
}

for (const isEnabled of [true, false]) {
  amqpTest(
    `with autoCreateTopicEnable=${isEnabled}, every kind of master decides as for a producer`,
    [`autoCreateTopicEnable=${isEnabled}`],
    async ({ admin }) => {
      const shapeOf = async (topic: string) => {
        const config = await topicConfigOf(admin, topic);
        return config && [config.writeQueueNums, config.perm];
      };
      await putTopic(admin, topicConfig("existing", { writeQueueNums: 5, perm: Perm.READ }));
      for (const [topic, master] of Object.entries({ current: admin, older: withoutAutoCreate(admin) })) {
        assert.equal(await createTopic(master, topic, 8), isEnabled);
        assert.deepEqual(await shapeOf(topic), isEnabled ? [2, Perm.READ | Perm.WRITE] : undefined);
        assert.equal(await createTopic(master, "existing", 8), true);
        assert.deepEqual(await shapeOf("existing"), [5, Perm.READ]);
      }
    },
  );
}
