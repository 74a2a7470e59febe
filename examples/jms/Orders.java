// SPDX-License-Identifier: Apache-2.0
import jakarta.jms.*;
import org.apache.qpid.jms.JmsConnectionFactory;

/** A queue, a transacted session, a topic with a selector, and a reply. The argument is the broker's URL. */
public class Orders {
    public static void main(String[] arguments) throws JMSException {
        ConnectionFactory factory = new JmsConnectionFactory(arguments.length > 0 ? arguments[0] : "amqp://127.0.0.1:5672");
        try (JMSContext shop = factory.createContext(); JMSContext billing = factory.createContext(JMSContext.SESSION_TRANSACTED)) {
            Queue orders = shop.createQueue("orders");
            Topic invoices = shop.createTopic("invoices");
            TemporaryQueue replies = shop.createTemporaryQueue();
            JMSConsumer audit = shop.createConsumer(invoices, "amount > 100");
            shop.createProducer().setJMSReplyTo(replies).setProperty("amount", 250).send(orders, "order 1");

            JMSConsumer work = billing.createConsumer(orders);
            System.out.println("billing tries " + work.receiveBody(String.class));
            billing.rollback();

            // The receipt and both sends take effect with the commit.
            Message order = work.receive();
            String text = order.getBody(String.class);
            System.out.println("billing gets " + text + ", attempt " + order.getIntProperty("JMSXDeliveryCount"));
            billing.createProducer().setProperty("amount", order.getIntProperty("amount")).send(invoices, "invoice for " + text);
            billing.createProducer().send(order.getJMSReplyTo(), text + " is billed");
            billing.commit();

            System.out.println("audit gets " + audit.receiveBody(String.class));
            System.out.println("shop gets " + shop.createConsumer(replies).receiveBody(String.class));
        }
    }
}
