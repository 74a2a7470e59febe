// SPDX-License-Identifier: Apache-2.0
package interop;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/**
 * Sends delayed messages and undecided transactions, prints SENT_ALL, and ends when all expected messages
 * have arrived, whatever happens to the brokers.
 */
public final class WhileAway implements Scenario {
    @Override
    public void run(Run run) throws Exception {
        int count = run.number("count", 8);
        Set<String> seen = ConcurrentHashMap.newKeySet();
        Transactions transactions = new Transactions(run);
        TransactionMQProducer producer = transactions.producer("tp_" + run.topic());
        DefaultMQPushConsumer consumer = run.pushConsumer(run.group());
        consumer.subscribe(run.topic(), "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            for (MessageExt message : messages) {
                run.received("consumer", message);
                seen.add(Run.summary(message.getBody()));
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        for (Message message : run.messages("delayed", count)) {
            message.setDelayTimeLevel(2);
            run.sent(producer.send(message), message);
        }
        transactions.send(producer, "check-commit", count);
        transactions.send(producer, "check-rollback", count);
        run.print("SENT_ALL");
        run.await("all that must come", () -> seen.size() >= 2 * count
            && transactions.questions.get() >= 2 * count);
        Thread.sleep(1000); // what comes twice does so now
        run.awaitPositions(consumer, 2 * count);
    }
}
