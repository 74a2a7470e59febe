// SPDX-License-Identifier: Apache-2.0
import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.rocketmq.client.apis.*;
import org.apache.rocketmq.client.apis.consumer.*;
import org.apache.rocketmq.client.apis.message.*;
import org.apache.rocketmq.client.apis.producer.*;

/** The lite commands of driver.ts, which need a newer client. The body `suspend` is suspended once. */
public class LiteDriver {
    static final ClientServiceProvider PROVIDER = ClientServiceProvider.loadService();
    static final ExecutorService THREADS = Executors.newCachedThreadPool();
    static final Map<String, Object> CONSUMERS = new ConcurrentHashMap<>();
    static final Set<String> SUSPENDED = ConcurrentHashMap.newKeySet();
    static ClientConfiguration configuration;
    static Producer producer;

    public static void main(String[] args) throws Exception {
        configuration = ClientConfiguration.newBuilder().setEndpoints(args[0])
            .setCredentialProvider(new StaticSessionCredentialsProvider(args[1], args[2]))
            .setRequestTimeout(Duration.ofSeconds(60)).build();
        producer = PROVIDER.newProducerBuilder().setClientConfiguration(configuration).build();
        for (var input = new Scanner(System.in); input.hasNextLine();) {
            String[] words = input.nextLine().split(" ");
            THREADS.execute(() -> run(words));
        }
        System.exit(0);
    }

    static void run(String[] words) {
        try {
            Object result = "";
            switch (words[1]) {
                case "send" -> result = producer.send(PROVIDER.newMessageBuilder().setTopic(words[2])
                    .setBody(words[3].getBytes(UTF_8)).setLiteTopic(words[5]).build()).getMessageId();
                case "lite" -> CONSUMERS.put(words[3],
                    words[4].equals("push") ? push(words[2], words[3]) : simple(words[2], words[3]));
                case "subscribe" -> {
                    if (CONSUMERS.get(words[2]) instanceof LitePushConsumer push) push.subscribeLite(words[3]);
                    else ((LiteSimpleConsumer) CONSUMERS.get(words[2])).subscribeLite(words[3]);
                }
                default -> result = ((LitePushConsumer) CONSUMERS.get(words[2])).getLiteTopicSet();
            }
            System.out.println("ok " + words[0] + " " + result);
        } catch (Throwable error) {
            System.out.println("error " + words[0] + " " + error + " " + error.getCause());
        }
    }

    static Object push(String parent, String group) throws Exception {
        return PROVIDER.newLitePushConsumerBuilder().setClientConfiguration(configuration).bindTopic(parent)
            .setConsumerGroup(group).setMessageListener(message -> consume(group, message)).build();
    }

    static Object simple(String parent, String group) throws Exception {
        var consumer = PROVIDER.newLiteSimpleConsumerBuilder().setClientConfiguration(configuration)
            .bindTopic(parent).setConsumerGroup(group).setAwaitDuration(Duration.ofSeconds(1)).build();
        THREADS.submit(() -> {
            while (true) {
                for (var message : consumer.receive(16, Duration.ofSeconds(60))) {
                    consume(group, message);
                    consumer.changeInvisibleDuration(message, Duration.ofSeconds(60));
                    consumer.ack(message);
                }
            }
        });
        return consumer;
    }

    static ConsumeResult consume(String group, MessageView message) {
        String body = UTF_8.decode(message.getBody()).toString();
        System.out.println(String.format("got %s %s %d %s %s", group, body, message.getDeliveryAttempt(),
            message.getMessageId(), message.getLiteTopic().orElse("")));
        if (body.equals("suspend") && SUSPENDED.add(group)) return ConsumeResultSuspend.of(Duration.ofMillis(200));
        return body.equals("bad") ? ConsumeResult.FAILURE : ConsumeResult.SUCCESS;
    }
}
