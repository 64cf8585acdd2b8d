// Subscribes to a topic through one node with RabbitMQ's JMS client, publishes through another, and prints what
// each selector has matched. The arguments are the two ports and the selectors.

import com.rabbitmq.jms.admin.RMQConnectionFactory;
import jakarta.jms.Connection;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.Session;
import java.util.ArrayList;
import java.util.List;

public class Selectors {
    private static final long RECEIVE_MILLISECONDS = 60_000;
    private static final List<String> COLOURS = List.of("red", "blue", "dark_red", "it's \"red\"");

    public static void main(String[] arguments) throws Exception {
        try (var subscriber = connect(arguments[0]); var publisher = connect(arguments[1])) {
            Session session = subscriber.createSession();
            var topic = session.createTopic("paint");
            var consumers = new ArrayList<MessageConsumer>();
            for (int i = 2; i < arguments.length; i++) {
                String selector = "last = TRUE OR (" + arguments[i] + ")";
                boolean durable = i % 2 == 0;
                consumers.add(durable ? session.createDurableSubscriber(topic, "painter" + i, selector, false) : session.createConsumer(topic, selector));
            }
            publish(publisher.createSession());
            for (MessageConsumer consumer : consumers) {
                System.out.println("matched " + receiveSizes(consumer));
            }
        }
    }

    private static Connection connect(String port) throws JMSException {
        var factory = new RMQConnectionFactory();
        factory.setHost("127.0.0.1");
        factory.setPort(Integer.parseInt(port));
        Connection connection = factory.createConnection();
        connection.start();
        return connection;
    }

    private static void publish(Session session) throws JMSException {
        var producer = session.createProducer(session.createTopic("paint"));
        for (int size = 0; size < COLOURS.size(); size++) {
            Message message = session.createMessage();
            message.setIntProperty("size", size);
            message.setDoubleProperty("weight", size / 2.0);
            message.setStringProperty("colour", COLOURS.get(size));
            producer.setPriority(size);
            producer.send(message);
        }
        Message last = session.createMessage();
        last.setBooleanProperty("last", true);
        producer.send(last);
    }

    private static List<Integer> receiveSizes(MessageConsumer consumer) throws JMSException {
        var sizes = new ArrayList<Integer>();
        Message message = consumer.receive(RECEIVE_MILLISECONDS);
        while (!message.propertyExists("last")) {
            sizes.add(message.getIntProperty("size"));
            message = consumer.receive(RECEIVE_MILLISECONDS);
        }
        return sizes;
    }
}
