// SPDX-License-Identifier: Apache-2.0
package interop;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageQueue;

/** As {@code user}, sends a message of several TLS records to each queue, and consumes them all. */
public final class SignedRoundTrip implements Scenario {
    @Override
    public void run(Run run) throws Exception {
        var hook = new AclClientRPCHook(new SessionCredentials(run.text("user"), run.text("password")));
        var producer = run.configure(new DefaultMQProducer("p_" + run.topic(), hook));
        var consumer = run.configure(new DefaultLitePullConsumer(run.topic(), hook));
        Set<String> missing = ConcurrentHashMap.newKeySet();
        try {
            producer.setSendMsgTimeout(60_000);
            producer.start();
            run.await("the queues", () -> producer.fetchPublishMessageQueues(run.topic()).size() == run.number("queues", 1));
            for (MessageQueue queue : producer.fetchPublishMessageQueues(run.topic())) {
                missing.add(producer.send(new Message(run.topic(), Run.noise(100_000, 1)), queue).getMsgId());
            }
            consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
            consumer.subscribe(run.topic(), "*");
            consumer.start();
            run.await("the messages", () -> {
                consumer.poll(100).forEach(message -> missing.remove(message.getMsgId()));
                return missing.isEmpty();
            });
        } finally {
            consumer.shutdown();
            producer.shutdown();
        }
    }
}
