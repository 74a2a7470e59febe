// SPDX-License-Identifier: Apache-2.0
import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.client.apis.*;
import org.apache.rocketmq.client.apis.consumer.*;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.*;
import org.apache.rocketmq.client.impl.MQClientManager;
import org.apache.rocketmq.common.UtilAll;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;

/**
 * Push consumers of the remoting and the gRPC client in one JVM, each with connections of its own. It speaks the
 * protocol of `driver.ts`, and prints a member's name in place of a message's id:
 *
 *     ID remoting|grpc NAME GROUP ADDRESS TOPIC:TAGS,... [OPTION=VALUE...]    ID stop NAME
 */
public class Members {
    static final Map<String, AutoCloseable> RUNNING = new ConcurrentHashMap<>();

    public static void main(String[] args) {
        for (var input = new Scanner(System.in); input.hasNextLine();) {
            String[] words = input.nextLine().split(" ");
            new Thread(() -> {
                try {
                    if (words[1].equals("stop")) RUNNING.remove(words[2]).close();
                    else RUNNING.put(words[2], start(words));
                    System.out.println("ok " + words[0] + " done");
                } catch (Throwable error) {
                    while (error.getCause() != null) error = error.getCause();
                    System.out.println("error " + words[0] + " " + error);
                }
            }).start();
        }
        Runtime.getRuntime().halt(0);
    }

    static AutoCloseable start(String[] words) throws Exception {
        var options = pairs(Arrays.copyOfRange(words, 6, words.length), "=");
        var member = new Member(words[2], words[3], words[4], pairs(words[5].split(","), ":"), options);
        return words[1].equals("grpc") ? member.startGrpc() : member.startRemoting();
    }

    static Map<String, String> pairs(String[] items, String separator) {
        Map<String, String> pairs = new HashMap<>();
        for (String item : items) pairs.put(item.split(separator)[0], item.split(separator)[1]);
        return pairs;
    }

    record Member(String name, String group, String address, Map<String, String> tags, Map<String, String> options) {
        AutoCloseable startRemoting() throws Exception {
            var consumer = new DefaultMQPushConsumer(group);
            consumer.setNamesrvAddr(address);
            consumer.setClientIP("127.0.0.1");
            consumer.setInstanceName(options.getOrDefault("instance", name));
            consumer.setNamespaceV2(options.get("namespace"));
            consumer.setMqClientApiTimeout(60_000);
            consumer.setConsumeThreadMin(1);
            if (options.containsKey("fromMs")) {
                consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_TIMESTAMP);
                consumer.setConsumeTimestamp(UtilAll.timeMillisToHumanString3(Long.parseLong(options.get("fromMs"))));
            }
            for (var entry : tags.entrySet()) consumer.subscribe(entry.getKey(), entry.getValue());
            if (options.containsKey("orderly")) {
                consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
                    messages.forEach(message -> print(new String(message.getBody(), UTF_8)));
                    return ConsumeOrderlyStatus.SUCCESS;
                });
            } else {
                consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
                    messages.forEach(message -> print(new String(message.getBody(), UTF_8)));
                    return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
                });
            }
            consumer.start();
            // The next member with this id gets an instance of its own, as in another container.
            MQClientManager.getInstance().removeClientFactory(consumer.buildMQClientId());
            return consumer::shutdown;
        }

        AutoCloseable startGrpc() throws Exception {
            Map<String, FilterExpression> filters = new HashMap<>();
            tags.forEach((topic, expression) -> filters.put(topic, new FilterExpression(expression)));
            var configuration = ClientConfiguration.newBuilder().setEndpoints(address).enableSsl(false)
                .setNamespace(options.getOrDefault("namespace", "")).setRequestTimeout(Duration.ofSeconds(60)).build();
            return ClientServiceProvider.loadService().newPushConsumerBuilder()
                .setClientConfiguration(configuration).setConsumerGroup(group).setConsumptionThreadCount(1)
                .setSubscriptionExpressions(filters)
                .setMessageListener(message -> {
                    print(UTF_8.decode(message.getBody()).toString());
                    return ConsumeResult.SUCCESS;
                }).build();
        }

        void print(String body) {
            System.out.println("got " + group + " " + body + " 1 " + name);
        }
    }
}
