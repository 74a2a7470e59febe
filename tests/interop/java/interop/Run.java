// SPDX-License-Identifier: Apache-2.0
package interop;

import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.zip.CRC32;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.common.ClientErrorCode;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.PullResult;
import org.apache.rocketmq.client.consumer.PullStatus;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.consumer.store.OffsetStore;
import org.apache.rocketmq.client.consumer.store.ReadOffsetType;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.RPCHook;

/** What one run of a scenario was given, prints, and has to shut down. */
public final class Run implements AutoCloseable {
    /** Something that may throw and may not be true yet. */
    public interface Condition {
        boolean holds() throws Exception;
    }

    /** For a whole run; no step has a shorter limit, as what takes a second may take a minute on a busy machine. */
    static final long LIMIT_SECONDS = 480;

    private static final AtomicInteger INSTANCES = new AtomicInteger();

    /** How long clients wait for an answer where they give up after seconds: it comes late on a busy machine. */
    private static final int PATIENCE_MS = 30_000;

    private final String id;
    private final Map<String, String> args;
    private final Deque<Runnable> closers = new ArrayDeque<>();
    private final CountDownLatch released = new CountDownLatch(1);
    private final long startNanos = System.nanoTime();
    private volatile String waitsFor = "its own code";

    Run(String id, Map<String, String> args) {
        this.id = id;
        this.args = args;
    }

    /** Waits until the test releases the scenario. */
    public void awaitRelease() throws InterruptedException {
        waitsFor = "being released";
        released.await();
    }

    void release() {
        released.countDown();
    }

    // ---- arguments

    public String text(String name) {
        String value = args.get(name);
        if (value == null) throw new IllegalArgumentException("argument " + name + " is missing");
        return value;
    }

    public String text(String name, String otherwise) {
        return args.getOrDefault(name, otherwise);
    }

    public int number(String name, int otherwise) {
        return Integer.parseInt(args.getOrDefault(name, String.valueOf(otherwise)));
    }

    public String namesrv() {
        return text("namesrv");
    }

    public String topic() {
        return text("topic");
    }

    public String group() {
        return text("group");
    }

    // ---- results

    public void print(String kind, Object... namesAndValues) {
        Map<String, Object> fields = new LinkedHashMap<>();
        for (int i = 0; i < namesAndValues.length; i += 2) fields.put((String) namesAndValues[i], namesAndValues[i + 1]);
        Driver.print(id, kind, fields);
    }

    /** {@code VALUE name=... value=...} */
    public void value(String name, Object value) {
        print("VALUE", "name", name, "value", value);
    }

    public void sent(SendResult result, Message message) {
        print("SENT", "msgId", result.getMsgId(), "offsetMsgId", result.getOffsetMsgId(), "status", result.getSendStatus(),
            "queueId", result.getMessageQueue().getQueueId(), "queueOffset", result.getQueueOffset(),
            "brokerName", result.getMessageQueue().getBrokerName(), "body", summary(message.getBody()));
    }

    public void received(String by, MessageExt message) {
        print("RECV", "by", by, "topic", message.getTopic(), "msgId", message.getMsgId(), "queueId", message.getQueueId(),
            "queueOffset", message.getQueueOffset(), "reconsumeTimes", message.getReconsumeTimes(),
            "tags", nullToEmpty(message.getTags()), "keys", nullToEmpty(message.getKeys()),
            "body", summary(message.getBody()));
    }

    /** The refusal of a request: the response code and remark of the broker, or the client's own code. */
    public void refused(Throwable error) {
        for (Throwable e = error; e != null; e = e.getCause()) {
            if (e instanceof MQBrokerException) {
                MQBrokerException broker = (MQBrokerException) e;
                print("REFUSED", "code", broker.getResponseCode(), "by", "broker", "remark", broker.getErrorMessage());
                return;
            }
        }
        int code = error instanceof MQClientException ? ((MQClientException) error).getResponseCode() : -1;
        print("REFUSED", "code", code, "by", "client", "remark", error);
    }

    // ---- clients, shut down at the end in reverse order

    /** Its own instance, and short periods, so that nothing waits for a 30 s poll. */
    public <T extends ClientConfig> T configure(T client) {
        client.setNamesrvAddr(namesrv());
        client.setInstanceName("interop-" + id + "-" + INSTANCES.incrementAndGet());
        client.setPollNameServerInterval(1000);
        client.setHeartbeatBrokerInterval(5000); // a first one that got lost is a matter of seconds
        client.setPersistConsumerOffsetInterval(500);
        client.setMqClientApiTimeout(PATIENCE_MS);
        return client;
    }

    /** Signs requests if the scenario has an {@code accessKey}; otherwise null. */
    public RPCHook hook() {
        String accessKey = text("accessKey", null);
        return accessKey == null ? null : new AclClientRPCHook(new SessionCredentials(accessKey, text("secretKey")));
    }

    public void atEnd(Runnable closer) {
        synchronized (closers) {
            closers.push(closer);
        }
    }

    public DefaultMQProducer producer() throws MQClientException {
        return started(new DefaultMQProducer(text("producerGroup", "p_" + topic()), hook()));
    }

    /** With the default timeout of 3 s, a busy machine makes a client give up a reply before it has sent it. */
    public DefaultMQProducer replier() throws MQClientException {
        return started(new DefaultMQProducer("r_" + topic(), hook()));
    }

    private DefaultMQProducer started(DefaultMQProducer producer) throws MQClientException {
        configure(producer);
        producer.setSendMsgTimeout(20_000); // a retry after a timeout would store a message twice
        atEnd(producer::shutdown);
        producer.start();
        return producer;
    }

    /** Not started: the scenario subscribes and registers its listener first. */
    public DefaultMQPushConsumer pushConsumer(String group) {
        DefaultMQPushConsumer consumer = configure(new DefaultMQPushConsumer(group, hook(), new AllocateMessageQueueAveragely()));
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.setConsumeThreadMin(2);
        consumer.setConsumeThreadMax(4);
        atEnd(consumer::shutdown);
        return consumer;
    }

    public DefaultLitePullConsumer litePullConsumer(String group) {
        DefaultLitePullConsumer consumer = configure(new DefaultLitePullConsumer(group, hook()));
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.setPullThreadNums(2);
        atEnd(consumer::shutdown);
        return consumer;
    }

    @SuppressWarnings("deprecation")
    public DefaultMQPullConsumer pullConsumer(String group) throws MQClientException {
        DefaultMQPullConsumer consumer = configure(new DefaultMQPullConsumer(group, hook()));
        consumer.setConsumerPullTimeoutMillis(PATIENCE_MS);
        atEnd(consumer::shutdown);
        consumer.start();
        consumer.getDefaultMQPullConsumerImpl().getRebalanceImpl().getmQClientFactory().getMQAdminImpl()
            .setTimeoutMillis(PATIENCE_MS);
        return consumer;
    }

    // ---- common steps

    /** Messages with the bodies "PREFIX 0", "PREFIX 1", ... and the keys "PREFIX-0", ... */
    public List<Message> messages(String prefix, int count) {
        List<Message> messages = new ArrayList<>();
        for (int i = 0; i < count; i++) messages.add(message(prefix, i));
        return messages;
    }

    public Message message(String prefix, int number) {
        return new Message(topic(), "TagA", prefix + "-" + number, bytes(prefix + " " + number));
    }

    public void sendAll(DefaultMQProducer producer, List<Message> messages) throws Exception {
        for (Message message : messages) send(producer, message);
    }

    /** Sends and prints the result. Retries if the client times out while looking for a broker. */
    public void send(DefaultMQProducer producer, Message message) throws Exception {
        while (true) {
            try {
                sent(producer.send(message), message);
                return;
            } catch (MQClientException e) {
                boolean isSent = e.getResponseCode() != ClientErrorCode.NOT_FOUND_TOPIC_EXCEPTION;
                if (isSent || isOver()) throw e;
                Thread.sleep(100);
            }
        }
    }

    private boolean isOver() {
        return System.nanoTime() - startNanos > TimeUnit.SECONDS.toNanos(LIMIT_SECONDS);
    }

    /** How many of the topic's queues the consumer has; it knows where it begins in them. */
    public long queueCount(DefaultMQPushConsumer consumer) {
        return consumer.getDefaultMQPushConsumerImpl().getRebalanceImpl().getProcessQueueTable().keySet().stream()
            .filter(queue -> queue.getTopic().equals(topic())).count();
    }

    /**
     * Waits until the consumer has consumed the whole topic and the broker has its offsets. A consumer that
     * shuts down commits without waiting for a response.
     */
    public void awaitPositions(DefaultMQPushConsumer consumer, String topic) throws Exception {
        OffsetStore positions = consumer.getDefaultMQPushConsumerImpl().getOffsetStore();
        await("positions at the end of every queue of " + topic, () -> {
            for (MessageQueue queue : consumer.fetchSubscribeMessageQueues(topic)) {
                long end = consumer.maxOffset(queue);
                if (end > 0 && positions.readOffset(queue, ReadOffsetType.READ_FROM_MEMORY) < end) return false;
            }
            return true;
        });
        reportPositions(positions, topic);
    }

    /**
     * Waits until the topic's only consumer, which started at the first message, has committed {@code count}
     * messages. Queue ends can't be queried while the master is offline.
     */
    public void awaitPositions(DefaultMQPushConsumer consumer, int count) throws Exception {
        OffsetStore positions = consumer.getDefaultMQPushConsumerImpl().getOffsetStore();
        await("positions behind " + count + " messages",
            () -> positions.cloneOffsetTable(topic()).values().stream().mapToLong(Long::longValue).sum() >= count);
        reportPositions(positions, topic());
    }

    private void reportPositions(OffsetStore positions, String topic) throws Exception {
        await("an answer to the positions", () -> {
            for (var each : positions.cloneOffsetTable(topic).entrySet()) {
                positions.updateConsumeOffsetToBroker(each.getKey(), each.getValue(), false);
            }
            return true;
        });
    }

    /** Reads every queue of a topic from its minimum to its maximum offset and prints what is there. */
    @SuppressWarnings("deprecation")
    public int pullAll(DefaultMQPullConsumer consumer, String topic) throws Exception {
        int count = 0;
        for (MessageQueue queue : queues(consumer, topic)) {
            long offset = consumer.minOffset(queue);
            long end = consumer.maxOffset(queue);
            while (offset < end) {
                PullResult result = pullOn(consumer, queue, offset);
                if (result.getPullStatus() == PullStatus.FOUND) {
                    for (MessageExt message : result.getMsgFoundList()) received("pull", message);
                    count += result.getMsgFoundList().size();
                }
                offset = result.getNextBeginOffset();
            }
        }
        return count;
    }

    /** Apache may report a message's offset shortly before the message can be pulled. */
    @SuppressWarnings("deprecation")
    private PullResult pullOn(DefaultMQPullConsumer consumer, MessageQueue queue, long offset) throws Exception {
        PullResult[] result = new PullResult[1];
        await("what is at offset " + offset + " of " + queue, () -> {
            result[0] = consumer.pull(queue, "*", offset, 32);
            return result[0].getNextBeginOffset() > offset;
        });
        return result[0];
    }

    /** The queues of a topic by queueId, as soon as the name server knows it. */
    @SuppressWarnings("deprecation")
    public Iterable<MessageQueue> queues(DefaultMQPullConsumer consumer, String topic) throws Exception {
        Map<String, MessageQueue> sorted = new TreeMap<>();
        await("the route of " + topic, () -> {
            Set<MessageQueue> queues = consumer.fetchSubscribeMessageQueues(topic);
            for (MessageQueue queue : queues) sorted.put(queue.getBrokerName() + '/' + queue.getQueueId(), queue);
            return !queues.isEmpty();
        });
        return sorted.values();
    }

    /** Polls until the condition holds; an exception counts as "not yet". */
    public void await(String what, Condition condition) throws Exception {
        String before = waitsFor;
        waitsFor = what;
        Exception last = null;
        while (!isOver()) {
            try {
                if (condition.holds()) {
                    waitsFor = before;
                    return;
                }
                last = null;
            } catch (InterruptedException e) {
                throw e;
            } catch (Exception e) {
                last = e;
            }
            Thread.sleep(20);
        }
        throw new IllegalStateException("no " + what + " within the run's " + LIMIT_SECONDS + " s", last);
    }

    String waitsFor() {
        return waitsFor;
    }

    // ---- text

    public static byte[] bytes(String text) {
        return text.getBytes(StandardCharsets.UTF_8);
    }

    /** Short bodies as they are, long ones as length and checksum. */
    public static String summary(byte[] body) {
        if (body.length <= 200) return new String(body, StandardCharsets.UTF_8);
        CRC32 crc = new CRC32();
        crc.update(body);
        return body.length + " bytes, crc " + Long.toHexString(crc.getValue());
    }

    /** {@code length} bytes that do not compress well, the same for the same seed. */
    public static byte[] noise(int length, long seed) {
        byte[] body = new byte[length];
        new java.util.Random(seed).nextBytes(body);
        return body;
    }

    /** {@code length} bytes that compress well. */
    public static byte[] pattern(int length) {
        byte[] body = new byte[length];
        for (int i = 0; i < length; i++) body[i] = (byte) ('a' + i % 26);
        return body;
    }

    static String encode(String text) {
        return URLEncoder.encode(text, StandardCharsets.UTF_8);
    }

    private static String nullToEmpty(String text) {
        return text == null ? "" : text;
    }

    @Override
    public void close() {
        synchronized (closers) {
            while (!closers.isEmpty()) {
                try {
                    closers.pop().run();
                } catch (RuntimeException e) {
                    e.printStackTrace();
                }
            }
        }
    }
}
