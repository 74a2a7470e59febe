// SPDX-License-Identifier: Apache-2.0
package interop;

import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.PullResult;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/** Sends a message and has the group give it up at once: a dead letter without waiting for retries. */
@SuppressWarnings("deprecation")
public final class GiveUp implements Scenario {
    @Override
    public void run(Run run) throws Exception {
        run.producer().send(run.message("poison", 0));
        DefaultMQPullConsumer consumer = run.pullConsumer(run.group());
        run.await("the message", () -> {
            for (MessageQueue queue : run.queues(consumer, run.topic())) {
                PullResult result = consumer.pull(queue, "*", consumer.minOffset(queue), 1);
                if (result.getMsgFoundList() == null) continue;
                consumer.sendMessageBack(result.getMsgFoundList().get(0), -1, queue.getBrokerName());
                return true;
            }
            return false;
        });
        // Apache adds a message to its queue only after it has answered.
        run.await("the dead letter", () -> {
            for (MessageQueue queue : run.queues(consumer, "%DLQ%" + run.group())) {
                PullResult result = consumer.pull(queue, "*", 0, 32);
                if (result.getMsgFoundList() == null) continue;
                for (MessageExt dead : result.getMsgFoundList()) run.print("DEAD", "msgId", dead.getMsgId());
                return true;
            }
            return false;
        });
    }
}
