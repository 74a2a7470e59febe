// SPDX-License-Identifier: Apache-2.0
import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/** Apache's remoting client. Its producers and consumers share one connection to each server. */
class Remoting implements Clients.Protocol, TransactionListener {
    /** The second of the servers' delay levels. */
    static final long LEVEL_2_MS = 3000;
    /** Large enough for the client to compress it. */
    static final String PADDING = " " + "x".repeat(5000);
    final AclClientRPCHook hook = new AclClientRPCHook(new SessionCredentials(Clients.USER, Clients.PASSWORD));
    final TransactionMQProducer producer = new TransactionMQProducer("shop", hook);

    Remoting() throws Exception {
        configure(producer);
        producer.setTransactionListener(this);
        producer.start();
    }

    static void configure(ClientConfig client) {
        client.setNamesrvAddr(System.getProperty("nameServers"));
        client.setInstanceName("campaign");
        client.setPollNameServerInterval(2000);
        client.setHeartbeatBrokerInterval(3000);
    }

    @Override
    public Clients.Sender sender(String kind, String topic) {
        return id -> {
            Message message = messageOf(topic, id);
            return switch (kind) {
                case "plain" -> {
                    if (id % 20 == 0) message.setBody((id + PADDING).getBytes(UTF_8));
                    yield new Clients.Sending(Clients.sometimesTwice(id, () -> stored(producer.send(message))));
                }
                case "batch" -> {
                    var batch = List.of(message, messageOf(topic, id + 1), messageOf(topic, id + 2));
                    yield new Clients.Sending(3, 0, Clients.sometimesTwice(id, () -> stored(producer.send(batch))));
                }
                case "async" -> new Clients.Sending(() -> stored(sendAsync(message).get()));
                case "ordered" -> new Clients.Sending(() -> stored(producer.send(
                    message, (queues, sent, key) -> queues.get((int) key % queues.size()), id % Clients.KEY_COUNT)));
                case "delayed" -> {
                    message.setDelayTimeLevel(2);
                    yield new Clients.Sending(1, System.currentTimeMillis() + LEVEL_2_MS, () -> stored(producer.send(message)));
                }
                case "timed" -> {
                    long dueMs = Clients.dueMsOf(id);
                    message.setDeliverTimeMs(dueMs);
                    yield Clients.timed(topic, id, dueMs, () -> {
                        SendResult result = producer.send(message);
                        stored(result);
                        return result.getRecallHandle();
                    }, handle -> producer.recallMessage(topic, handle));
                }
                case "transaction" -> new Clients.Sending(() -> {
                    stored(producer.sendMessageInTransaction(messageOf(topic, id), null));
                    return Clients.commits(id) ? Clients.Outcome.STORED : Clients.Outcome.CANCELLED;
                });
                default -> throw new IllegalArgumentException(kind);
            };
        };
    }

    CompletableFuture<SendResult> sendAsync(Message message) throws Exception {
        var result = new CompletableFuture<SendResult>();
        producer.send(message, new SendCallback() {
            public void onSuccess(SendResult sent) {
                result.complete(sent);
            }

            public void onException(Throwable error) {
                result.completeExceptionally(error);
            }
        });
        return result;
    }

    static Clients.Outcome stored(SendResult result) {
        if (result.getSendStatus() != SendStatus.SEND_OK) throw new IllegalStateException(result.getSendStatus().name());
        return Clients.Outcome.STORED;
    }

    @Override
    public LocalTransactionState executeLocalTransaction(Message message, Object argument) {
        return Clients.waitsForCheck(idOf(message)) ? LocalTransactionState.UNKNOW : decide(message);
    }

    @Override
    public LocalTransactionState checkLocalTransaction(MessageExt message) {
        return decide(message);
    }

    static LocalTransactionState decide(Message message) {
        return Clients.commits(idOf(message)) ? LocalTransactionState.COMMIT_MESSAGE : LocalTransactionState.ROLLBACK_MESSAGE;
    }

    @Override
    public void consume(String kind, String topic, String group) throws Exception {
        var consumer = new DefaultMQPushConsumer(group, hook, new AllocateMessageQueueAveragely());
        configure(consumer);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.setConsumeThreadMin(2);
        consumer.setConsumeThreadMax(2);
        consumer.setClientRebalance(!kind.equals("pop"));
        consumer.setPopInvisibleTime(10_000);
        if (kind.equals("failing")) consumer.setMaxReconsumeTimes(1);
        consumer.subscribe(topic, "*");
        if (kind.equals("orderly")) {
            consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> takes(group, messages)
                ? ConsumeOrderlyStatus.SUCCESS : ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT);
        } else {
            consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) ->
                !kind.equals("failing") && takes(group, messages)
                    ? ConsumeConcurrentlyStatus.CONSUME_SUCCESS : ConsumeConcurrentlyStatus.RECONSUME_LATER);
        }
        try {
            consumer.start();
        } catch (Exception error) {
            consumer.shutdown();
            throw error;
        }
    }

    /** Listeners get one message at a time. */
    static boolean takes(String group, List<MessageExt> messages) {
        int id = idOf(messages.get(0));
        if (Clients.refuses(group, id)) return false;
        Clients.got(group, id);
        return true;
    }

    static Message messageOf(String topic, int id) {
        return new Message(topic, "tag", "key" + id, String.valueOf(id).getBytes(UTF_8));
    }

    static int idOf(Message message) {
        return Clients.idOf(new String(message.getBody(), UTF_8));
    }
}
