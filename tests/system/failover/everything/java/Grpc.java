// SPDX-License-Identifier: Apache-2.0
import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.HashSet;
import java.util.Map;
import org.apache.rocketmq.client.apis.*;
import org.apache.rocketmq.client.apis.consumer.*;
import org.apache.rocketmq.client.apis.message.*;
import org.apache.rocketmq.client.apis.producer.*;

/** Apache's gRPC client, which uses TLS by default. */
class Grpc implements Clients.Protocol {
    static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
    /** The least that gRPC allows. */
    static final Duration INVISIBLE = Duration.ofSeconds(10);
    final ClientConfiguration configuration = ClientConfiguration.newBuilder()
        .setEndpoints(System.getProperty("grpcEndpoints")).setRequestTimeout(Duration.ofSeconds(5))
        .setCredentialProvider(new StaticSessionCredentialsProvider(Clients.USER, Clients.PASSWORD)).build();
    final Producer producer;

    Grpc() throws Exception {
        producer = PROVIDER.newProducerBuilder().setClientConfiguration(configuration)
            .setTransactionChecker(message ->
                Clients.commits(idOf(message)) ? TransactionResolution.COMMIT : TransactionResolution.ROLLBACK)
            .build();
    }

    @Override
    public Clients.Sender sender(String kind, String topic) {
        return id -> {
            var message = PROVIDER.newMessageBuilder().setTopic(topic).setBody(String.valueOf(id).getBytes(UTF_8));
            int key = id % Clients.KEY_COUNT;
            return switch (kind) {
                case "keyed" -> new Clients.Sending(Clients.sometimesTwice(id, sending(message.addProperty("DEDUP_KEY", "k" + id))));
                case "fifo" -> new Clients.Sending(sending(message.setMessageGroup("key" + key)));
                case "priority" -> new Clients.Sending(sending(message.setPriority(key)));
                case "lite" -> new Clients.Sending(sending(message.setLiteTopic("key" + key)));
                case "timed" -> {
                    long dueMs = Clients.dueMsOf(id);
                    Message timed = message.setDeliveryTimestamp(dueMs).build();
                    yield Clients.timed(topic, id, dueMs, () -> producer.send(timed).getRecallHandle(),
                        handle -> producer.recallMessage(topic, handle));
                }
                case "transaction" -> new Clients.Sending(() -> transact(id, message.build()));
                default -> throw new IllegalArgumentException(kind);
            };
        };
    }

    Clients.Attempt sending(MessageBuilder message) {
        return () -> {
            producer.send(message.build());
            return Clients.Outcome.STORED;
        };
    }

    /** Once the half message is acknowledged, a check must make up for a decision that fails. */
    Clients.Outcome transact(int id, Message message) throws Exception {
        Transaction transaction = producer.beginTransaction();
        producer.send(message, transaction);
        if (!Clients.waitsForCheck(id)) {
            try {
                if (Clients.commits(id)) transaction.commit();
                else transaction.rollback();
            } catch (Exception error) {
                Clients.failed(message.getTopic(), error);
            }
        }
        return Clients.commits(id) ? Clients.Outcome.STORED : Clients.Outcome.CANCELLED;
    }

    @Override
    public void consume(String kind, String topic, String group) throws Exception {
        var subscriptions = Map.of(topic, FilterExpression.SUB_ALL);
        MessageListener listener = message -> {
            if (Clients.refuses(group, idOf(message))) return ConsumeResult.FAILURE;
            Clients.got(group, idOf(message));
            return ConsumeResult.SUCCESS;
        };
        switch (kind) {
            case "push" -> PROVIDER.newPushConsumerBuilder().setClientConfiguration(configuration).setConsumerGroup(group)
                .setSubscriptionExpressions(subscriptions).setConsumptionThreadCount(2).setMessageListener(listener).build();
            case "lite" -> {
                var consumer = PROVIDER.newLitePushConsumerBuilder().setClientConfiguration(configuration).bindTopic(topic)
                    .setConsumerGroup(group).setConsumptionThreadCount(2).setMessageListener(listener).build();
                for (int key = 0; key < Clients.KEY_COUNT; key++) consumer.subscribeLite("key" + key);
            }
            case "simple" -> {
                var consumer = PROVIDER.newSimpleConsumerBuilder().setClientConfiguration(configuration).setConsumerGroup(group)
                    .setSubscriptionExpressions(subscriptions).setAwaitDuration(Duration.ofSeconds(3)).build();
                Clients.forever(group, () -> receive(consumer, group));
            }
            default -> throw new IllegalArgumentException(kind);
        }
    }

    /** A message that is refused holds up the rest of its message group. */
    static void receive(SimpleConsumer consumer, String group) throws Exception {
        var blocked = new HashSet<String>();
        var taken = consumer.receive(16, INVISIBLE).stream().filter(message -> {
            String key = message.getMessageGroup().orElse(String.valueOf(idOf(message)));
            if (!blocked.contains(key) && Clients.refuses(group, idOf(message))) blocked.add(key);
            return !blocked.contains(key);
        }).toList();
        for (var message : taken) Clients.got(group, idOf(message));
        for (var message : taken) {
            consumer.ack(message);
            Clients.acked(group, idOf(message));
        }
    }

    static int idOf(MessageView message) {
        return Clients.idOf(UTF_8.decode(message.getBody()).toString());
    }
}
