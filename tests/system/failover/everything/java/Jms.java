// SPDX-License-Identifier: Apache-2.0
import jakarta.jms.*;
import java.io.FileInputStream;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import org.apache.qpid.jms.JmsConnectionFactory;

/** Apache Qpid JMS, with its own failover among the members. */
class Jms implements Clients.Protocol {
    static final long DELIVERY_DELAY_MS = 2000;
    final JmsConnectionFactory factory = new JmsConnectionFactory(Clients.USER, Clients.PASSWORD,
        "failover:(" + System.getProperty("amqpUrls") + ")?failover.reconnectDelay=250&failover.useReconnectBackOff=false"
            + "&failover.nested.amqp.idleTimeout=10000&failover.nested.transport.connectTimeout=3000"
            + "&jms.connectTimeout=5000&jms.requestTimeout=60000&jms.prefetchPolicy.all=20");

    Jms() throws Exception {
        KeyStore trusted = KeyStore.getInstance(KeyStore.getDefaultType());
        trusted.load(null);
        try (var file = new FileInputStream(System.getProperty("tls.client.trustCertPath"))) {
            trusted.setCertificateEntry("authority", CertificateFactory.getInstance("X.509").generateCertificate(file));
        }
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(trusted);
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        factory.setSslContext(context);
    }

    interface Setup<T> {
        T on(JMSContext context);
    }

    interface Use<T> {
        void of(JMSContext context, T made) throws Exception;
    }

    /** A connection with a producer or consumer. As in an application, an error replaces it. */
    class Link<T> {
        final int mode;
        final Setup<T> setup;
        JMSContext context;
        T made;

        Link(int mode, Setup<T> setup) throws Exception {
            this.mode = mode;
            this.setup = setup;
            use((context, made) -> {});
        }

        void use(Use<T> use) throws Exception {
            try {
                if (context == null) {
                    context = factory.createContext(mode);
                    made = setup.on(context);
                }
                use.of(context, made);
            } catch (Exception error) {
                JMSContext failed = context;
                context = null;
                if (failed != null) failed.close();
                throw error;
            }
        }
    }

    @Override
    public Clients.Sender sender(String kind, String topic) throws Exception {
        long delayMs = kind.equals("delayed") ? DELIVERY_DELAY_MS : 0;
        var link = new Link<>(JMSContext.AUTO_ACKNOWLEDGE, context -> context.createProducer().setDeliveryDelay(delayMs));
        return id -> new Clients.Sending(1, System.currentTimeMillis() + delayMs, () -> {
            link.use((context, producer) ->
                producer.send(kind.equals("queue") ? context.createQueue(topic) : context.createTopic(topic), String.valueOf(id)));
            return Clients.Outcome.STORED;
        });
    }

    /** A commit is the only acknowledgement that the broker confirms. A mover sends each message on in the same one. */
    @Override
    public void consume(String kind, String topic, String group) throws Exception {
        var link = new Link<>(JMSContext.SESSION_TRANSACTED, context -> kind.equals("durable")
            ? context.createSharedDurableConsumer(context.createTopic(topic), group)
            : context.createConsumer(context.createQueue(topic)));
        Clients.forever(group, () -> link.use((context, consumer) -> {
            Message message = consumer.receive();
            if (message == null) throw new JMSException("the consumer was closed");
            int id = Clients.idOf(message.getBody(String.class));
            if (kind.equals("mover")) context.createProducer().send(context.createQueue(topic + "Done"), String.valueOf(id));
            if (Clients.refuses(group, id)) {
                context.rollback();
                return;
            }
            Clients.got(group, id);
            context.commit();
            Clients.acked(group, id);
        }));
    }
}
