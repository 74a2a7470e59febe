// SPDX-License-Identifier: Apache-2.0
package interop;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/**
 * A producer and a push consumer work until their release, and then move to the name server {@code target}. Every
 * 20th message has the second delay level, and every 25th fails once at the source. Ends when all that was acknowledged is consumed.
 */
public final class MoveUnderLoad implements Scenario {
    private final Set<String> sent = ConcurrentHashMap.newKeySet();
    private final Set<String> consumed = ConcurrentHashMap.newKeySet();
    private volatile boolean isReleased;
    private Run run;
    private int number;

    @Override
    public void run(Run run) throws Exception {
        this.run = run;
        DefaultMQPushConsumer consumer = consumer("source", run.namesrv());
        DefaultMQProducer producer = producer(run.namesrv());
        Thread sender = new Thread(() -> {
            while (!isReleased) send(producer, "source");
        });
        sender.start();
        run.await("the first messages", () -> consumed.size() >= 50);
        run.print("LOADED");
        run.awaitRelease();
        isReleased = true;
        sender.join();
        consumer.shutdown();
        DefaultMQProducer moved = producer(run.text("target"));
        for (int i = 0; i < 15; i++) send(moved, "target");
        consumer("target", run.text("target"));
        run.await("all messages", () -> consumed.containsAll(sent));
    }

    private void send(DefaultMQProducer producer, String to) {
        String name = "m" + number++;
        Message message = new Message(run.topic(), null, name, Run.bytes(name));
        if (number % 20 == 0 && to.equals("source")) message.setDelayTimeLevel(2);
        try {
            Thread.sleep(20);
            if (producer.send(message).getSendStatus() != SendStatus.SEND_OK) return;
            sent.add(name);
            run.print("SENT", "name", name, "to", to);
        } catch (Exception e) {
            run.print("REFUSED", "name", name, "to", to);
        }
    }

    private DefaultMQProducer producer(String namesrv) throws Exception {
        DefaultMQProducer producer = run.configure(new DefaultMQProducer("p_" + run.topic()));
        producer.setNamesrvAddr(namesrv);
        producer.setPollNameServerInterval(1000);
        producer.setSendMsgTimeout(30_000);
        run.atEnd(producer::shutdown);
        producer.start();
        return producer;
    }

    private DefaultMQPushConsumer consumer(String at, String namesrv) throws Exception {
        DefaultMQPushConsumer consumer = run.pushConsumer(run.group());
        consumer.setNamesrvAddr(namesrv);
        consumer.subscribe(run.topic(), "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            for (MessageExt message : messages) {
                boolean fails = at.equals("source") && Integer.parseInt(message.getKeys().substring(1)) % 25 == 3;
                if (fails && message.getReconsumeTimes() == 0) {
                    context.setDelayLevelWhenNextConsume(2);
                    return ConsumeConcurrentlyStatus.RECONSUME_LATER;
                }
                run.print("GOT", "name", message.getKeys(), "at", at, "retries", message.getReconsumeTimes());
                consumed.add(message.getKeys());
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        return consumer;
    }
}
