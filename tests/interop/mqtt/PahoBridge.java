// SPDX-License-Identifier: Apache-2.0
import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.List;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.eclipse.paho.mqttv5.client.IMqttMessageListener;
import org.eclipse.paho.mqttv5.client.MqttAsyncClient;
import org.eclipse.paho.mqttv5.common.MqttMessage;
import org.eclipse.paho.mqttv5.common.MqttSubscription;
import org.eclipse.paho.mqttv5.common.packet.MqttProperties;
import org.eclipse.paho.mqttv5.common.packet.UserProperty;

/** Paho's clients publish; Apache's consumer receives, and its producer answers. Arguments: name server, MQTT address. */
public class PahoBridge {
    public static void main(String[] args) throws Exception {
        var lines = new LinkedBlockingQueue<String>();
        var producer = new DefaultMQProducer("java");
        producer.setNamesrvAddr(args[0]);
        producer.setSendMsgTimeout(60_000);
        producer.start();
        var consumer = new DefaultMQPushConsumer("java");
        consumer.setNamesrvAddr(args[0]);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe("up", "java3/temp || java5/temp");
        consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
            for (var message : messages) {
                // Long enough for the producer to compress it.
                var body = (new String(message.getBody(), UTF_8) + " ".repeat(10_000)).getBytes(UTF_8);
                var answer = new Message("down", message.getUserProperty("clientId") + "/led", body);
                answer.putUserProperty("echo", String.valueOf(message.getUserProperty("unit")));
                try {
                    producer.send(answer);
                } catch (Exception e) {
                    lines.add(e.toString());
                }
            }
            return ConsumeOrderlyStatus.SUCCESS;
        });
        consumer.start();

        var old = new org.eclipse.paho.client.mqttv3.MqttClient("tcp://" + args[1], "java3", null);
        old.connect();
        old.subscribe("down/java3/#", 1, (topic, message) -> lines.add(topic + " " + message.toString().trim()));
        old.publish("up/java3/temp", "21".getBytes(UTF_8), 2, false);
        System.out.println("got " + lines.take());

        var client = new MqttAsyncClient("ws://" + args[1], "java5", null);
        client.connect().waitForCompletion();
        IMqttMessageListener listener = (topic, message) -> {
            var echo = message.getProperties().getUserProperties().get(0);
            lines.add(topic + " " + message.toString().trim() + " " + echo.getKey() + "=" + echo.getValue());
        };
        var properties = new MqttProperties();
        properties.setSubscriptionIdentifiers(List.of(0));
        client.subscribe(new MqttSubscription("down/java5/#", 1), null, null, listener, properties).waitForCompletion();
        var message = new MqttMessage("22".getBytes(UTF_8), 1, false, new MqttProperties());
        message.getProperties().setUserProperties(List.of(new UserProperty("unit", "°C")));
        client.publish("up/java5/temp", message).waitForCompletion();
        System.out.println("got " + lines.take());
        Runtime.getRuntime().halt(0);
    }
}
