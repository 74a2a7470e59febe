// SPDX-License-Identifier: Apache-2.0
package interop;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;

/** Two concurrent consumers of one group; {@code model} is CLUSTERING or BROADCASTING. */
public class Clustering implements Scenario {
    private final Set<String> seen = ConcurrentHashMap.newKeySet();

    @Override
    public void run(Run run) throws Exception {
        boolean broadcasting = run.text("model").equals("BROADCASTING");
        run.sendAll(run.producer(), run.messages("first", 4)); // one in each queue
        DefaultMQPushConsumer first = consumer(run, "first");
        DefaultMQPushConsumer second = consumer(run, "second");
        first.start();
        run.await("all queues at the first", () -> run.queueCount(first) == 4);
        second.start();
        int share = broadcasting ? 4 : 2;
        run.await("the queues of both", () -> run.queueCount(first) == share && run.queueCount(second) == share);
        run.sendAll(run.producer(), run.messages("shared", 40));
        run.await("all deliveries", () -> seen.size() >= (broadcasting ? 80 : 40));
        Thread.sleep(500); // time for surplus deliveries to arrive
    }

    /** For variants of this scenario. */
    protected void configure(DefaultMQPushConsumer consumer) {
    }

    private DefaultMQPushConsumer consumer(Run run, String name) throws Exception {
        DefaultMQPushConsumer consumer = run.pushConsumer(run.group());
        var model = consumer.getMessageModel(); // the type has moved between the versions
        consumer.setMessageModel(Enum.valueOf(model.getDeclaringClass(), run.text("model")));
        configure(consumer);
        consumer.subscribe(run.topic(), "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            for (var message : messages) {
                run.received(name, message);
                if (message.getKeys().startsWith("shared")) seen.add(name + message.getMsgId());
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        return consumer;
    }
}
