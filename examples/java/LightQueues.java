// SPDX-License-Identifier: Apache-2.0
import java.nio.charset.StandardCharsets;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.PullResult;
import org.apache.rocketmq.client.consumer.PullStatus;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageAccessor;
import org.apache.rocketmq.common.message.MessageConst;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/**
 * A message is stored once and appears in every light queue that it names. Light queues need no topic, so
 * each device or user can have one. The broker needs {@code enableLmq} and {@code enableMultiDispatch}.
 */
@SuppressWarnings("deprecation")
public final class LightQueues {
    private static final String TOPIC = "LightExample";

    public static void main(String[] args) throws Exception {
        String nameServers = args.length > 0 ? args[0] : "127.0.0.1:9876";
        String run = Long.toString(System.currentTimeMillis(), 36);
        String kitchen = "%LMQ%kitchen-" + run;
        String cellar = "%LMQ%cellar-" + run;

        DefaultMQProducer producer = new DefaultMQProducer("light-example-java");
        producer.setNamesrvAddr(nameServers);
        producer.start();
        String broker = send(producer, "lights out", kitchen + ',' + cellar);
        send(producer, "dinner is ready", kitchen);

        DefaultMQPullConsumer consumer = new DefaultMQPullConsumer("light-example-java-" + run);
        consumer.setNamesrvAddr(nameServers);
        consumer.start();
        consumer.maxOffset(new MessageQueue(TOPIC, broker, 0)); // loads the route, and with it the broker's address
        read(consumer, new MessageQueue(kitchen, broker, 0), "kitchen");
        read(consumer, new MessageQueue(cellar, broker, 0), "cellar");
        consumer.shutdown();
        producer.shutdown();
    }

    private static String send(DefaultMQProducer producer, String body, String queues) throws Exception {
        Message message = new Message(TOPIC, body.getBytes(StandardCharsets.UTF_8));
        MessageAccessor.putProperty(message, MessageConst.PROPERTY_INNER_MULTI_DISPATCH, queues);
        // Use one queue of the topic, so that all messages reach the same broker.
        SendResult sent = producer.send(message, (found, ignored, number) -> found.get(0), null);
        return sent.getMessageQueue().getBrokerName();
    }

    private static void read(DefaultMQPullConsumer consumer, MessageQueue queue, String name) throws Exception {
        for (long at = consumer.minOffset(queue), end = consumer.maxOffset(queue); at < end;) {
            PullResult result = consumer.pull(queue, "*", at, 32);
            at = result.getNextBeginOffset();
            if (result.getPullStatus() != PullStatus.FOUND) continue;
            for (MessageExt message : result.getMsgFoundList()) {
                System.out.println(name + ": " + new String(message.getBody(), StandardCharsets.UTF_8));
            }
        }
    }
}
