// SPDX-License-Identifier: Apache-2.0
import jakarta.jms.*;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.InvocationTargetException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.qpid.jms.JmsConnectionFactory;

/**
 * Arguments: the AMQP addresses of two masters, a user, its password, a prefix for names, and the address of a
 * proxy to the first master. Each line of input names a method to run, which is answered by `ok NAME` or
 * `failed NAME ERROR`. A destination is named after the prefix and the method. To show that nothing more is
 * delivered, a scenario sends a last message.
 */
public class Scenarios {
    static final long PATIENCE_MS = 120_000;
    static String[] arguments;
    final String name;
    final List<Connection> connections = Collections.synchronizedList(new ArrayList<>());

    Scenarios(String method) {
        name = arguments[4] + "-" + method;
    }

    public static void main(String[] given) throws Exception {
        arguments = given;
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String method = line;
            new Thread(() -> run(method)).start();
        }
        System.exit(0);
    }

    static void run(String method) {
        try {
            Scenarios scenario = new Scenarios(method);
            Scenarios.class.getDeclaredMethod(method).invoke(scenario);
            for (Connection connection : scenario.connections) connection.close();
            System.out.println("ok " + method);
        } catch (Exception error) {
            Throwable cause = error instanceof InvocationTargetException ? error.getCause() : error;
            Object[] places = Arrays.stream(cause.getStackTrace()).filter(at -> at.getClassName().equals("Scenarios")).toArray();
            System.out.println("failed " + method + " " + cause + " " + Arrays.toString(places));
        }
    }

    void bodiesAndHeaders() throws Exception {
        Session session = session(Session.AUTO_ACKNOWLEDGE);
        Queue queue = session.createQueue(name + ".with.dots");
        MessageProducer producer = session.createProducer(queue);
        TextMessage text = session.createTextMessage("grüße 你好");
        List<Object> values = Arrays.asList(true, (byte) -1, (short) 300, 70_000, Long.MAX_VALUE, (1L << 53) + 1, 1.1f,
            -0.0, Double.NaN, "text", "", "a\u0001b\u0002DELAY\u00013", null);
        for (int at = 0; at < values.size(); at++) text.setObjectProperty("p" + at, values.get(at));
        text.setStringProperty("DELAY", "18");
        text.setStringProperty("JMSXGroupID", "group");
        text.setIntProperty("JMSXGroupSeq", 7);
        text.setJMSCorrelationID("order-1");
        text.setJMSType("greeting");
        text.setJMSReplyTo(session.createTopic("replies"));
        producer.send(text, DeliveryMode.NON_PERSISTENT, 7, 3_600_000);
        byte[] large = new byte[3 << 20];
        new java.util.Random(1).nextBytes(large);
        BytesMessage bytes = session.createBytesMessage();
        bytes.writeBytes(large);
        bytes.setJMSCorrelationIDAsBytes(new byte[] {0, 1, 2});
        MapMessage map = session.createMapMessage();
        map.setShort("short", (short) 5);
        map.setChar("char", 'x');
        StreamMessage stream = session.createStreamMessage();
        stream.writeFloat(1.5f);
        stream.writeString("two");
        for (Message one : List.of(bytes, map, stream, session.createObjectMessage(new ArrayList<>(List.of(1, 2))),
            session.createMessage(), session.createTextMessage(""), session.createTextMessage(), session.createBytesMessage())) {
            producer.send(one);
        }

        MessageConsumer consumer = session.createConsumer(queue);
        TextMessage got = (TextMessage) next(consumer);
        equal(headersOf(text), headersOf(got));
        equal(text.getText(), got.getText());
        for (int at = 0; at < values.size(); at++) equal(values.get(at), got.getObjectProperty("p" + at));
        equal(new HashSet<Object>(Collections.list(text.getPropertyNames())), new HashSet<Object>(Collections.list(got.getPropertyNames())));
        equal(List.of("18", "group", 7), List.of(got.getStringProperty("DELAY"), got.getStringProperty("JMSXGroupID"), got.getIntProperty("JMSXGroupSeq")));
        Message gotBytes = next(consumer);
        equal(true, Arrays.equals(large, gotBytes.getBody(byte[].class)));
        equal("[0, 1, 2]", Arrays.toString(gotBytes.getJMSCorrelationIDAsBytes()));
        equal(map.getBody(java.util.Map.class), next(consumer).getBody(java.util.Map.class));
        StreamMessage gotStream = (StreamMessage) next(consumer);
        equal(List.of(1.5f, "two"), List.of(gotStream.readObject(), gotStream.readObject()));
        equal(List.of(1, 2), ((ObjectMessage) next(consumer)).getObject());
        equal("JmsMessage", next(consumer).getClass().getSimpleName());
        equal(Arrays.asList("", null), texts(consumer, 2));
        equal(0L, ((BytesMessage) next(consumer)).getBodyLength());
    }

    void orderAcrossConsumers() throws Exception {
        Session session = session(Session.AUTO_ACKNOWLEDGE);
        Queue queue = session.createQueue(name);
        send(session, queue, numbers(0, 1500));
        // As Spring's JmsTemplate does it. Each consumer prefetches messages that it never sees.
        for (int number = 0; number < 20; number++) {
            try (Connection connection = connect(0, null); MessageConsumer consumer = connection.createSession().createConsumer(queue)) {
                Message message = next(consumer);
                equal(List.of("" + number, false), List.of(message.getBody(String.class), message.getJMSRedelivered()));
            }
        }
        MessageConsumer consumer = session.createConsumer(queue);
        equal(numbers(20, 1500), texts(consumer, 1480));
        equal(null, consumer.receiveNoWait());
        equal(null, consumer.receive(50));
    }

    void acknowledgementModes() throws Exception {
        Session session = session(Session.CLIENT_ACKNOWLEDGE);
        Queue queue = session.createQueue(name);
        send(session, queue, numbers(0, 1200));
        MessageConsumer consumer = session.createConsumer(queue);
        texts(consumer, 1196);
        next(consumer).acknowledge();
        equal(1, next(consumer).getIntProperty("JMSXDeliveryCount"));
        session.recover();
        equal(2, next(consumer).getIntProperty("JMSXDeliveryCount"));
        session.close();

        final int individual = 101, none = 100;
        session = session(individual);
        consumer = session.createConsumer(queue);
        equal(List.of("1197 again"), seen(consumer, 1));
        next(consumer).acknowledge();
        session.close();
        session = session(Session.DUPS_OK_ACKNOWLEDGE);
        equal(List.of("1197 again", "1199"), seen(session.createConsumer(queue), 2));
        session.close();
        session = session(none);
        send(session, queue, List.of("once"));
        equal(List.of("once"), seen(session.createConsumer(queue), 1));
        session.close();
        session = session(Session.AUTO_ACKNOWLEDGE);
        send(session, queue, List.of("last"));
        equal(List.of("last"), seen(session.createConsumer(queue), 1));
    }

    void transactions() throws Exception {
        Session session = session(Session.SESSION_TRANSACTED);
        Queue in = session.createQueue(name + "-in"), out = session.createQueue(name + "-out");
        Session other = session(Session.AUTO_ACKNOWLEDGE);
        MessageConsumer results = other.createConsumer(out);
        send(session, in, List.of("rolled back"));
        session.rollback();
        send(session, in, numbers(0, 3));
        equal(List.of(), browse(other, in, null));
        session.commit();
        MessageConsumer consumer = session.createConsumer(in);
        equal(List.of("0", "1"), seen(consumer, 2));
        send(session, out, List.of("rolled back"));
        session.rollback();
        equal(List.of("0 again", "1 again", "2"), seen(consumer, 3));
        send(session, out, numbers(0, 1100));
        session.commit();
        equal(numbers(0, 1100), texts(results, 1100));

        // A send that is rejected in the background fails the commit.
        send(session, out, List.of("rolled back", "x".repeat(5 << 20)));
        fails(TransactionRolledBackException.class, "maxMessageSize", session::commit);
        send(other, in, List.of("open"));
        equal(List.of("open"), seen(consumer, 1));
        send(session, out, List.of("never committed"));
        session.close();
        equal(List.of("open again"), seen(other.createConsumer(in), 1));
        send(other, out, List.of("last"));
        equal(List.of("last"), texts(results, 1));
    }

    void deadLetters() throws Exception {
        Session session = session(Session.SESSION_TRANSACTED);
        Queue queue = session.createQueue(name);
        send(session, queue, List.of("poison", "next"));
        session.commit();
        MessageConsumer consumer = session.createConsumer(queue);
        for (int attempt = 1; attempt <= 17; attempt++) {
            Message message = next(consumer);
            equal(List.of("poison", attempt), List.of(message.getBody(String.class), message.getIntProperty("JMSXDeliveryCount")));
            session.rollback();
        }
        equal(List.of("next"), seen(consumer, 1));
        equal(List.of("poison"), texts(session.createConsumer(session.createQueue("%DLQ%JMS_" + name)), 1));
    }

    void maxRedeliveries() throws Exception {
        Session session = connect(0, null, "amqp", "jms.redeliveryPolicy.maxRedeliveries=1").createSession(Session.CLIENT_ACKNOWLEDGE);
        Queue queue = session.createQueue(name);
        send(session, queue, List.of("poison", "next"));
        MessageConsumer consumer = session.createConsumer(queue);
        for (int attempt = 1; attempt <= 2; attempt++) {
            equal(List.of("poison"), texts(consumer, 1));
            session.recover();
        }
        equal(List.of("next"), texts(consumer, 1));
        Message letter = next(consumerOnceItExists("%DLQ%JMS_" + name));
        equal(List.of("poison", true), List.of(bodyOf(letter), letter.getStringProperty("dlqDeliveryFailureCause").contains("maxRedeliveries")));
    }

    /** As Spring's JmsTemplate does it. */
    void orderAcrossProducers() throws Exception {
        for (String number : numbers(0, 12)) {
            try (Connection connection = connect(0, null)) {
                Session session = connection.createSession();
                send(session, session.createQueue(name), List.of(number));
            }
        }
        Session session = session(Session.AUTO_ACKNOWLEDGE);
        equal(numbers(0, 12), texts(session.createConsumer(session.createQueue(name)), 12));
    }

    void prefixesAndLongNames() throws Exception {
        Session session = connect(0, java.util.UUID.randomUUID().toString()).createSession();
        Queue prefixed = session.createQueue("topic://" + name);
        String subscription = "com.example.billing.invoices.InvoiceListener.onInvoiceCreatedOrChangedOrCancelled";
        List<MessageConsumer> subscribers = List.of(session.createConsumer(prefixed), session.createConsumer(prefixed),
            session.createDurableConsumer(session.createTopic(name), subscription));
        send(session, prefixed, List.of("for all"));
        for (MessageConsumer subscriber : subscribers) equal(List.of("for all"), texts(subscriber, 1));
        equal(List.of("for all"), texts(session.createConsumer(session.createQueue("queue://" + name)), 1));
        subscribers.get(2).close();
        session.unsubscribe(subscription);
    }

    void topics() throws Exception {
        Session session = session(Session.AUTO_ACKNOWLEDGE), other = connect(1, null).createSession();
        Topic topic = session.createTopic(name);
        send(session, topic, List.of("before"));
        MessageConsumer all = session.createConsumer(topic), far = other.createConsumer(topic);
        MessageConsumer notOwn = session.createConsumer(topic, null, true);
        send(session, topic, List.of("own"));
        equal(List.of("own"), texts(all, 1));
        equal(List.of("own"), texts(far, 1));
        other.createProducer(null).send(topic, other.createTextMessage("other"));
        for (MessageConsumer consumer : List.of(all, far, notOwn)) {
            Message message = next(consumer);
            equal(List.of("other", topic), List.of(message.getBody(String.class), message.getJMSDestination()));
        }
    }

    void durableSubscriptions() throws Exception {
        Session sender = session(Session.AUTO_ACKNOWLEDGE);
        Topic topic = sender.createTopic(name);
        send(sender, topic, List.of("before"));
        try (Connection connection = connect(0, name)) {
            connection.createSession().createDurableConsumer(topic, "audit.log", "body <> 'skipped'", false);
            fails(InvalidClientIDException.class, "in use", () -> connect(0, name));
        }
        send(sender, topic, List.of("skipped", "while away"));
        try (Connection connection = connect(1, name)) {
            equal(List.of("while away"), texts(connection.createSession().createDurableConsumer(topic, "audit.log", "body <> 'skipped'", false), 1));
        }
        Session session = connect(1, name).createSession();
        send(sender, topic, List.of("for the old selector"));
        MessageConsumer changed = session.createDurableConsumer(topic, "audit.log");
        send(sender, topic, List.of("skipped"));
        equal(List.of("skipped"), texts(changed, 1));
        changed.close();
        send(sender, topic, List.of("unsubscribed"));
        session.unsubscribe("audit.log");
        fails(InvalidDestinationException.class, "no durable subscription", () -> session.unsubscribe("audit.log"));
        MessageConsumer again = session.createDurableConsumer(topic, "audit.log");
        send(sender, topic, List.of("last"));
        equal(List.of("last"), texts(again, 1));
    }

    void sharedSubscriptions() throws Exception {
        Session sender = session(Session.AUTO_ACKNOWLEDGE);
        Topic topic = sender.createTopic(name);
        BlockingQueue<String> durable = new LinkedBlockingQueue<>(), plain = new LinkedBlockingQueue<>();
        List<Connection> members = new ArrayList<>();
        for (int member = 0; member < 2; member++) {
            members.add(connect(member, null));
            members.get(member).createSession().createSharedDurableConsumer(topic, name).setMessageListener(into(durable));
            session(Session.AUTO_ACKNOWLEDGE).createSharedConsumer(topic, name).setMessageListener(into(plain));
        }
        fails(JMSException.class, "in use", () -> sender.unsubscribe(name));
        fails(JMSException.class, "in use", () -> sender.createSharedConsumer(topic, name, "a = 1"));
        send(sender, topic, numbers(0, 100));
        for (BlockingQueue<String> got : List.of(durable, plain)) equal(new HashSet<>(numbers(0, 100)), take(got, 100));
        for (Connection member : members) member.close();
        send(sender, topic, List.of("last"));
        equal(Set.of("last"), take(plain, 1));
        equal(List.of("last"), texts(sender.createSharedDurableConsumer(topic, name), 1));
        equal(0, durable.size());
    }

    void browsers() throws Exception {
        Session session = session(Session.AUTO_ACKNOWLEDGE);
        Queue queue = session.createQueue(name);
        equal(List.of(), browse(session, queue, null));
        send(session, queue, numbers(0, 1300));
        equal(numbers(0, 1300), browse(session, queue, null));
        equal(List.of("1299"), browse(session, queue, "body = '1299'"));
        try (MessageConsumer consumer = session.createConsumer(queue)) {
            texts(consumer, 3);
        }
        equal(numbers(3, 1300), browse(session, queue, null));
    }

    void selectors() throws Exception {
        Session session = session(Session.AUTO_ACKNOWLEDGE);
        Queue queue = session.createQueue(name);
        MessageConsumer subscriber = session.createConsumer(session.createTopic(name), "body LIKE '_7' AND n * 2 + 1 > 150");
        MessageProducer producer = session.createProducer(queue);
        for (int number = 0; number < 100; number++) {
            Message message = text(session, "" + number);
            message.setIntProperty("n", number);
            message.setJMSCorrelationID("c" + number);
            producer.send(message);
        }
        equal(List.of("77", "87", "97"), texts(subscriber, 3));
        equal(List.of("98"), texts(session.createConsumer(queue, "JMSCorrelationID = 'c98'"), 1));
        equal(numbers(0, 98), texts(session.createConsumer(queue, "n <> 99"), 98));
        equal(List.of("99"), seen(session.createConsumer(queue), 1));
        fails(InvalidSelectorException.class, "", () -> session.createConsumer(queue, "a = = 1"));
    }

    void delayAndExpiry() throws Exception {
        Session session = connect(0, null, "amqp", "jms.localMessageExpiry=false").createSession();
        Queue queue = session.createQueue(name);
        MessageProducer producer = session.createProducer(queue);
        Message brief = text(session, "expired"), late = text(session, "late");
        producer.send(brief, DeliveryMode.PERSISTENT, 4, 1);
        producer.setDeliveryDelay(2000);
        producer.send(late);
        while (System.currentTimeMillis() <= brief.getJMSExpiration()) Thread.sleep(1);
        Message got = next(session.createConsumer(queue));
        equal(List.of("late", late.getJMSDeliveryTime(), true),
            List.of(got.getBody(String.class), got.getJMSDeliveryTime(), System.currentTimeMillis() >= late.getJMSDeliveryTime()));
        producer.setDeliveryDelay(TimeUnit.DAYS.toMillis(400));
        fails(JMSException.class, "timerMaxDelaySec", () -> producer.send(late));
    }

    void requestAndReply() throws Exception {
        JMSContext server = new JmsConnectionFactory(arguments[2], arguments[3], "amqp://" + arguments[1]).createContext();
        Queue requests = server.createQueue(name);
        server.createConsumer(requests).setMessageListener(request -> {
            try {
                server.createProducer().setJMSCorrelationID(request.getJMSMessageID()).send(request.getJMSReplyTo(), "re: " + request.getBody(String.class));
            } catch (JMSException error) {
                error.printStackTrace();
            }
        });
        Session session = session(Session.AUTO_ACKNOWLEDGE), other = session(Session.AUTO_ACKNOWLEDGE);
        TemporaryQueue queue = session.createTemporaryQueue();
        for (Destination replies : List.of(queue, session.createTemporaryTopic())) {
            try (MessageConsumer consumer = session.createConsumer(replies)) {
                Message request = text(session, "ping");
                request.setJMSReplyTo(replies);
                session.createProducer(requests).send(request);
                Message reply = next(consumer);
                equal(List.of("re: ping", request.getJMSMessageID()), List.of(reply.getBody(String.class), reply.getJMSCorrelationID()));
            }
        }
        server.close();
        Queue byName = other.createQueue(queue.getQueueName());
        send(other, byName, List.of("kept"));
        fails(InvalidDestinationException.class, "only the connection", () -> other.createConsumer(byName));
        equal(List.of("kept"), texts(session.createConsumer(queue), 1));
        Session owner = session(Session.AUTO_ACKNOWLEDGE);
        TemporaryQueue deleted = owner.createTemporaryQueue();
        deleted.delete();
        fails(InvalidDestinationException.class, "deleted", () -> other.createProducer(other.createQueue(deleted.getQueueName())));
    }

    /** The test has created the topic on both masters. */
    void queueOnTwoMasters() throws Exception {
        Session near = session(Session.AUTO_ACKNOWLEDGE), far = connect(1, null).createSession();
        Queue queue = near.createQueue(name);
        send(near, queue, numbers(0, 50));
        send(far, queue, numbers(50, 100));
        Set<String> got = new HashSet<>();
        try (MessageConsumer consumer = near.createConsumer(queue)) {
            got.addAll(texts(consumer, 10));
        }
        // The first broker hands back what it had prefetched.
        got.addAll(texts(far.createConsumer(queue), 90));
        equal(new HashSet<>(numbers(0, 100)), got);
    }

    void asyncSendsAndNoPrefetch() throws Exception {
        Session session = connect(0, null, "amqp", "jms.prefetchPolicy.all=0").createSession();
        Queue queue = session.createQueue(name);
        MessageProducer producer = session.createProducer(queue);
        BlockingQueue<String> outcomes = new LinkedBlockingQueue<>();
        for (String number : numbers(0, 50)) {
            producer.send(text(session, number), new CompletionListener() {
                public void onCompletion(Message message) { outcomes.add(number); }
                public void onException(Message message, Exception error) { outcomes.add(error.toString()); }
            });
        }
        equal(new HashSet<>(numbers(0, 50)), take(outcomes, 50));
        MessageConsumer[] consumers = {session.createConsumer(queue), session.createConsumer(queue)};
        for (int number = 0; number < 50; number++) equal("" + number, consumers[number % 2].receiveNoWait().getBody(String.class));
        equal(null, consumers[0].receiveNoWait());
    }

    /** The test has created the user `reader`, who may only subscribe. */
    void security() throws Exception {
        String url = "amqp://" + arguments[0];
        fails(JMSSecurityException.class, "", () -> new JmsConnectionFactory(arguments[2], "wrong", url).createConnection().start());
        fails(JMSSecurityException.class, "", () -> new JmsConnectionFactory(url).createConnection().start());
        Session secure = connect(0, null, "amqps", "transport.trustAll=true&transport.verifyHost=false").createSession();
        Topic topic = secure.createTopic(name);
        try (Connection reader = new JmsConnectionFactory("reader", arguments[3], url).createConnection()) {
            reader.start();
            Session session = reader.createSession();
            MessageConsumer consumer = session.createConsumer(topic);
            fails(JMSSecurityException.class, "Topic:" + name, () -> session.createProducer(topic));
            fails(JMSSecurityException.class, "Topic:" + name, () -> session.createProducer(null).send(topic, text(session, "denied")));
            fails(JMSSecurityException.class, "Group:JMS_" + name, () -> session.createConsumer(session.createQueue(name)));
            fails(InvalidDestinationException.class, "belongs to the broker", () -> secure.createProducer(secure.createQueue("rmq_sys_wheel_timer")));
            send(secure, topic, List.of("x".repeat(200_000)));
            equal(200_000, texts(consumer, 1).get(0).length());
        }
    }

    /** The test sends two messages to NAME-in with a RocketMQ producer, and reads NAME-out. */
    void crossing() throws Exception {
        Session session = session(Session.AUTO_ACKNOWLEDGE);
        MessageConsumer consumer = session.createConsumer(session.createQueue(name + "-in"), "amount > 10 AND TAGS = 'paid'");
        TextMessage text = (TextMessage) next(consumer);
        equal(List.of("from RocketMQ", 12, "order-1", true),
            List.of(text.getText(), text.getIntProperty("amount"), text.getStringProperty("KEYS"), text.getJMSMessageID().startsWith("ID:")));
        equal("[-1, 0]", Arrays.toString(next(consumer).getBody(byte[].class)));
        Message reply = session.createTextMessage("from JMS");
        reply.setStringProperty("TAGS", "shipped");
        reply.setFloatProperty("weight", 1.1f);
        reply.setJMSCorrelationID("order-1");
        session.createProducer(session.createQueue(name + "-out")).send(reply);
    }

    /** Reads what the scenario Contents has sent with Apache's Java client, and sends messages for that client. */
    void apacheClient() throws Exception {
        Session session = session(Session.AUTO_ACKNOWLEDGE);
        MessageConsumer consumer = session.createConsumer(session.createQueue(name + "-in"));
        java.util.Map<String, Message> byKeys = new java.util.HashMap<>();
        while (byKeys.size() < 4) {
            Message message = next(consumer);
            byKeys.put(message.getStringProperty("KEYS"), message);
        }
        equal("abcdefghijklmnopqrstuvwxyz".repeat(3000).substring(0, 60_000), byKeys.get("compressed").getBody(String.class));
        byte[] noise = new byte[100_000];
        new java.util.Random(7).nextBytes(noise);
        equal(true, Arrays.equals(noise, byKeys.get("noise").getBody(byte[].class)));
        Message rich = byKeys.get("rich key-2 ключ");
        equal(List.of("Grüße, 消息 🚀", "Étiquette", "値 🚀"),
            List.of(rich.getBody(String.class), rich.getStringProperty("TAGS"), rich.getStringProperty("名前")));
        equal(Set.of("TAGS", "KEYS", "color", "名前", "long", "JMSXDeliveryCount"), new HashSet<Object>(Collections.list(rich.getPropertyNames())));

        MessageProducer producer = session.createProducer(session.createQueue(name + "-out"));
        producer.send(rich);
        BytesMessage bytes = session.createBytesMessage();
        bytes.writeBytes(new byte[] {'r', 'a', 'w'});
        bytes.setStringProperty("KEYS", "late");
        producer.setDeliveryDelay(1000);
        producer.send(bytes);
    }

    static final CountDownLatch CUT_DONE = new CountDownLatch(1);

    void cutDone() {
        CUT_DONE.countDown();
    }

    /** Connects through the proxy, which the test cuts when asked. */
    void rollbackAfterReconnect() throws Exception {
        String url = "failover:(amqp://" + arguments[5] + ")?jms.prefetchPolicy.all=10";
        Connection connection = new JmsConnectionFactory(arguments[2], arguments[3], url).createConnection();
        connections.add(connection);
        connection.start();
        Session session = connection.createSession(Session.SESSION_TRANSACTED);
        Queue queue = session.createQueue(name);
        send(session(Session.AUTO_ACKNOWLEDGE), queue, numbers(0, 25));
        MessageConsumer consumer = session.createConsumer(queue);
        next(consumer);
        System.out.println("cut");
        CUT_DONE.await();
        // This call returns only over the next connection.
        connection.createSession().close();
        session.rollback();
        Set<String> missing = new HashSet<>(numbers(0, 25));
        while (!missing.isEmpty()) missing.remove(bodyOf(next(consumer)));
    }

    /** Works for longer than the brokers' amqpInvisibleTimeMs. */
    void rollbackFirst() throws Exception {
        Session session = session(Session.SESSION_TRANSACTED);
        Queue busy = session.createQueue(name), unread = session.createQueue(name + "-unread");
        send(session(Session.AUTO_ACKNOWLEDGE), unread, numbers(0, 3));
        MessageConsumer later = session.createConsumer(unread), consumer = session.createConsumer(busy);
        consumer.receive(500);
        session.rollback();
        for (int round = 0; round < 12; round++) {
            send(session, busy, numbers(round, round + 1));
            session.commit();
            next(consumer);
            session.commit();
            Thread.sleep(1000);
        }
        next(later);
        session.commit();
    }

    static final CountDownLatch KILLS_DONE = new CountDownLatch(1);

    void killsDone() {
        KILLS_DONE.countDown();
    }

    /** While the test kills the broker: one thread sends, one moves messages in transactions, one receives. */
    void kills() throws Exception {
        String url = "failover:(amqp://" + arguments[0] + ")?failover.reconnectDelay=100&failover.useReconnectBackOff=false";
        List<Session> sessions = new ArrayList<>();
        for (int mode : new int[] {Session.AUTO_ACKNOWLEDGE, Session.SESSION_TRANSACTED, Session.AUTO_ACKNOWLEDGE}) {
            Connection connection = new JmsConnectionFactory(arguments[2], arguments[3], url).createConnection();
            connections.add(connection);
            connection.start();
            sessions.add(connection.createSession(mode));
        }
        Session sending = sessions.get(0), moving = sessions.get(1);
        Queue in = sending.createQueue(name + "-in"), out = sending.createQueue(name + "-out");
        Set<String> received = ConcurrentHashMap.newKeySet();
        sessions.get(2).createConsumer(out).setMessageListener(message -> {
            if (received.add(bodyOf(message)) && received.size() % 100 == 0) System.out.println("moved " + received.size());
        });
        MessageProducer mover = moving.createProducer(out);
        moving.createConsumer(in).setMessageListener(message -> {
            try {
                boolean isKept = message.getJMSRedelivered() || !bodyOf(message).endsWith("00");
                mover.send(text(moving, isKept ? bodyOf(message) : "rolled back"));
                if (isKept) moving.commit();
                else moving.rollback();
            } catch (JMSException error) {
                // The connection was lost, and the message is delivered again unless the commit was complete.
            }
        });
        MessageProducer producer = sending.createProducer(in);
        int count = 0;
        while (!KILLS_DONE.await(received.size() + 300 < count ? 10 : 0, TimeUnit.MILLISECONDS)) {
            if (received.size() + 300 >= count) producer.send(text(sending, "" + count++));
        }
        Set<String> sent = new HashSet<>(numbers(0, count));
        for (long endMs = System.currentTimeMillis() + PATIENCE_MS; !received.containsAll(sent) && System.currentTimeMillis() < endMs; ) Thread.sleep(50);
        equal(List.of(), sent.stream().filter(body -> !received.contains(body)).toList());
        equal(count, received.size());
    }

    interface Action {
        void run() throws Exception;
    }

    Connection connect(int broker, String clientId) throws JMSException {
        return connect(broker, clientId, "amqp", "jms.forceSyncSend=false");
    }

    Connection connect(int broker, String clientId, String scheme, String options) throws JMSException {
        Connection connection = new JmsConnectionFactory(arguments[2], arguments[3], scheme + "://" + arguments[broker] + "?" + options).createConnection();
        connections.add(connection);
        if (clientId != null) connection.setClientID(clientId);
        connection.start();
        return connection;
    }

    Session session(int mode) throws JMSException {
        return connect(0, null).createSession(mode);
    }

    /** A dead-letter topic is created with its first message. */
    MessageConsumer consumerOnceItExists(String queue) throws Exception {
        Session session = session(Session.AUTO_ACKNOWLEDGE);
        for (long endMs = System.currentTimeMillis() + PATIENCE_MS; ; Thread.sleep(50)) {
            try {
                return session.createConsumer(session.createQueue(queue));
            } catch (InvalidDestinationException error) {
                if (System.currentTimeMillis() > endMs) throw error;
            }
        }
    }

    static Message text(Session session, String body) throws JMSException {
        Message message = session.createTextMessage(body);
        if (body.length() < 100) message.setStringProperty("body", body);
        return message;
    }

    /** Only the last send waits, and its outcome follows the others'. */
    static void send(Session session, Destination to, List<String> bodies) throws JMSException {
        MessageProducer producer = session.createProducer(to);
        for (int at = 0; at < bodies.size(); at++) {
            producer.setDeliveryMode(at == bodies.size() - 1 ? DeliveryMode.PERSISTENT : DeliveryMode.NON_PERSISTENT);
            producer.send(text(session, bodies.get(at)));
        }
    }

    static List<String> numbers(int from, int end) {
        return java.util.stream.IntStream.range(from, end).mapToObj(String::valueOf).toList();
    }

    static Message next(MessageConsumer consumer) throws JMSException {
        return Objects.requireNonNull(consumer.receive(PATIENCE_MS), "no message arrived");
    }

    static List<String> texts(MessageConsumer consumer, int count) throws JMSException {
        List<String> texts = new ArrayList<>();
        while (texts.size() < count) texts.add(((TextMessage) next(consumer)).getText());
        return texts;
    }

    /** Like `texts`, with " again" after a redelivered one. */
    static List<String> seen(MessageConsumer consumer, int count) throws JMSException {
        List<String> texts = new ArrayList<>();
        while (texts.size() < count) {
            Message message = next(consumer);
            texts.add(bodyOf(message) + (message.getJMSRedelivered() ? " again" : ""));
        }
        return texts;
    }

    static List<String> browse(Session session, Queue queue, String selector) throws JMSException {
        try (QueueBrowser browser = session.createBrowser(queue, selector)) {
            List<String> texts = new ArrayList<>();
            for (Object message : Collections.list(browser.getEnumeration())) texts.add(bodyOf((Message) message));
            return texts;
        }
    }

    static String bodyOf(Message message) {
        try {
            return message.getBody(String.class);
        } catch (JMSException error) {
            return error.toString();
        }
    }

    static MessageListener into(BlockingQueue<String> bodies) {
        return message -> bodies.add(bodyOf(message));
    }

    static Set<String> take(BlockingQueue<String> bodies, int count) throws InterruptedException {
        Set<String> taken = new HashSet<>();
        for (; count > 0; count--) taken.add(Objects.requireNonNull(bodies.poll(PATIENCE_MS, TimeUnit.MILLISECONDS)));
        return taken;
    }

    static List<Object> headersOf(Message m) throws JMSException {
        return List.of(m.getJMSMessageID(), m.getJMSCorrelationID(), m.getJMSType(), m.getJMSReplyTo(), m.getJMSDestination(),
            m.getJMSDeliveryMode(), m.getJMSPriority(), m.getJMSExpiration(), m.getJMSTimestamp(), m.getJMSRedelivered());
    }

    static void equal(Object expected, Object actual) {
        if (!Objects.equals(expected, actual)) throw new AssertionError("expected " + expected + ", got " + actual);
    }

    static void fails(Class<? extends Exception> kind, String part, Action action) throws Exception {
        try {
            action.run();
        } catch (Exception error) {
            if (kind.isInstance(error) && String.valueOf(error.getMessage()).contains(part)) return;
            throw error;
        }
        throw new AssertionError("expected " + kind.getSimpleName());
    }
}
