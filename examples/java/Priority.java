// SPDX-License-Identifier: Apache-2.0
import java.nio.charset.StandardCharsets;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.ArrayList;
import java.util.concurrent.CountDownLatch;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/**
 * Priorities: the priority selects the queue (capped at the last one), so urgent messages don't wait behind
 * others. Consumers decide which queue to read first.
 */
public final class Priority {
    private static final String TOPIC = "PriorityExample";
    private static final String[] BODIES = {"clean up", "restock", "fire!", "more than that"};
    private static final int[] PRIORITIES = {0, 1, 3, 9};

    public static void main(String[] args) throws Exception {
        String nameServers = args.length > 0 ? args[0] : "127.0.0.1:9876";
        long start = System.currentTimeMillis();

        DefaultMQProducer producer = new DefaultMQProducer("priority-example-java");
        producer.setNamesrvAddr(nameServers);
        producer.start();
        for (int i = 0; i < BODIES.length; i++) {
            Message message = new Message(TOPIC, BODIES[i].getBytes(StandardCharsets.UTF_8));
            message.setPriority(PRIORITIES[i]);
            int queue = producer.send(message).getMessageQueue().getQueueId();
            System.out.println("priority " + PRIORITIES[i] + " is in queue " + queue);
        }

        List<MessageExt> received = Collections.synchronizedList(new ArrayList<>());
        CountDownLatch all = new CountDownLatch(BODIES.length);
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer("priority-example-java-" + start);
        consumer.setNamesrvAddr(nameServers);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(TOPIC, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            for (MessageExt message : messages) {
                if (message.getBornTimestamp() < start) continue; // left over from an earlier run
                received.add(message);
                all.countDown();
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        all.await();
        received.sort(Comparator.comparingInt(MessageExt::getQueueId).reversed());
        for (MessageExt message : received) {
            System.out.println("to do: " + new String(message.getBody(), StandardCharsets.UTF_8));
        }
        consumer.shutdown();
        producer.shutdown();
    }
}
