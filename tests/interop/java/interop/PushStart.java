// SPDX-License-Identifier: Apache-2.0
package interop;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.remoting.RPCHook;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;

/**
 * The two races at the start of a new push consumer, on an empty topic of one queue: a send just after its offset
 * query, and a version of its subscription that no heartbeat reports.
 */
@SuppressWarnings("deprecation")
public final class PushStart implements Scenario {
    private static final int QUERY_CONSUMER_OFFSET = 14;

    @Override
    public void run(Run run) throws Exception {
        DefaultMQProducer producer = run.producer();
        AtomicBoolean hasAsked = new AtomicBoolean();
        RPCHook hook = new RPCHook() {
            @Override
            public void doBeforeRequest(String address, RemotingCommand request) {}

            @Override
            public void doAfterResponse(String address, RemotingCommand request, RemotingCommand response) {
                boolean isQuery = request.getCode() == QUERY_CONSUMER_OFFSET
                    && run.topic().equals(request.getExtFields().get("topic"));
                if (!isQuery || hasAsked.get()) return;
                try {
                    // The hook may run on the consumer's network thread; the producer has its own.
                    producer.send(new Message(run.topic(), "wanted", Run.bytes("racing")));
                } catch (Exception error) {
                    throw new IllegalStateException(error);
                }
                hasAsked.set(true);
            }
        };
        var consumer = run.configure(new DefaultMQPushConsumer(run.group(), hook, new AllocateMessageQueueAveragely()));
        run.atEnd(consumer::shutdown);
        consumer.setHeartbeatBrokerInterval(600_000);
        consumer.subscribe(run.topic(), "wanted");
        Set<String> bodies = ConcurrentHashMap.newKeySet();
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            for (var message : messages) {
                run.received("push", message);
                bodies.add(new String(message.getBody()));
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        run.await("the queue", () -> hasAsked.get() && run.queueCount(consumer) == 1);

        var subscription = consumer.getDefaultMQPushConsumerImpl().getSubscriptionInner().get(run.topic());
        for (String body : new String[] {"first", "second", "third"}) {
            producer.send(new Message(run.topic(), "other", Run.bytes("unwanted")));
            producer.send(new Message(run.topic(), "wanted", Run.bytes(body)));
            run.await("the " + body + " message", () -> bodies.contains(body));
            subscription.setSubVersion(subscription.getSubVersion() + 1);
        }
    }
}
