// Qpid JMS, controlled as ../../remote.py describes.

import jakarta.jms.BytesMessage;
import jakarta.jms.CompletionListener;
import jakarta.jms.Connection;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Session;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import org.apache.qpid.jms.JmsConnectionFactory;

public class Client {
    private static final long RECEIVE_MILLISECONDS = 60_000;

    private final Map<String, MessageProducer> producers = new HashMap<>();
    private final Map<String, MessageConsumer> consumers = new HashMap<>();
    private Connection connection;
    private Session session;

    public static void main(String[] arguments) throws Exception {
        var client = new Client();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            try {
                client.run(line.split(" "));
            } catch (JMSException e) {
                report("failed " + e);
            }
        }
    }

    private static void report(String event) {
        System.out.println("event " + event);
    }

    private static void report(Message message) {
        try {
            var body = new String(message.getBody(byte[].class), StandardCharsets.UTF_8);
            report(String.join(" ", "message", body, message.getJMSCorrelationID(), message.getStringProperty("colour")));
        } catch (JMSException e) {
            report("failed " + e);
        }
    }

    private void run(String[] words) throws JMSException {
        switch (words[0]) {
            case "connect" -> connect(words[1], words.length > 2, words.length > 3 ? "?" + words[3] : "");
            case "subscribe" -> subscribe(words[1]);
            case "receive" -> receive(words[1]);
            case "send" -> send(words[1], words[2]);
            case "commit" -> session.commit();
            case "rollback" -> session.rollback();
            case "flush" -> {}
            case "close" -> connection.close();
            default -> throw new IllegalArgumentException(words[0]);
        }
        if (!words[0].equals("send") && !words[0].equals("receive")) {
            report("done " + words[0]);
        }
    }

    private void connect(String port, boolean transacted, String query) throws JMSException {
        producers.clear();
        consumers.clear();
        connection = new JmsConnectionFactory("amqp://127.0.0.1:" + port + query).createConnection("guest", "guest");
        connection.setExceptionListener(e -> report("failed " + e));
        connection.start();
        session = connection.createSession(transacted ? Session.SESSION_TRANSACTED : Session.AUTO_ACKNOWLEDGE);
    }

    private void subscribe(String address) throws JMSException {
        if (session.getTransacted()) {
            consumers.put(address, session.createConsumer(session.createQueue(address)));
            return;
        }
        // A session with a listener belongs to the listener's thread.
        var own = connection.createSession(Session.AUTO_ACKNOWLEDGE);
        own.createConsumer(own.createQueue(address)).setMessageListener(Client::report);
    }

    private void receive(String address) throws JMSException {
        Message message = consumers.get(address).receive(RECEIVE_MILLISECONDS);
        report(message);
        report("attempt " + message.getIntProperty("JMSXDeliveryCount") + " " + message.getJMSRedelivered());
    }

    private void send(String address, String body) throws JMSException {
        if (!producers.containsKey(address)) {
            producers.put(address, session.createProducer(session.createQueue(address)));
        }
        BytesMessage message = session.createBytesMessage();
        message.writeBytes(body.getBytes(StandardCharsets.UTF_8));
        message.setJMSCorrelationID("order");
        message.setStringProperty("colour", "red");
        producers.get(address).send(message, new CompletionListener() {
            @Override
            public void onCompletion(Message sent) {
                report("accepted " + body);
            }

            @Override
            public void onException(Message sent, Exception e) {
                report("failed " + e);
            }
        });
    }
}
