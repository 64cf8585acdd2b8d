import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.URLDecoder;
import java.net.URLEncoder;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.springframework.messaging.Message;
import org.springframework.messaging.simp.SimpMessagingTemplate;
import org.springframework.messaging.simp.broker.BrokerAvailabilityEvent;
import org.springframework.messaging.simp.stomp.StompBrokerRelayMessageHandler;
import org.springframework.messaging.simp.stomp.StompCommand;
import org.springframework.messaging.simp.stomp.StompHeaderAccessor;
import org.springframework.messaging.simp.stomp.StompReactorNettyCodec;
import org.springframework.messaging.support.ExecutorSubscribableChannel;
import org.springframework.messaging.support.MessageBuilder;
import org.springframework.messaging.tcp.reactor.ReactorNettyTcpClient;
import reactor.netty.tcp.TcpClient;

/**
 * Drives Spring's STOMP broker relay with the commands that remote.py describes.
 *
 * <p>Each CONNECT starts a relay with its system connection, and then one session, as for a browser.
 * The additional command BROADCAST sends a message through the system connection.
 */
class Relay {
  private final String name;
  private final Map<String, String> login;
  private final List<URI> urls;
  private final ExecutorSubscribableChannel fromSession = new ExecutorSubscribableChannel();
  private final ExecutorSubscribableChannel fromApplication = new ExecutorSubscribableChannel();
  private final StompBrokerRelayMessageHandler handler;
  private final CompletableFuture<Void> started = new CompletableFuture<>();
  private volatile int failovers;
  private volatile String session; // null while there is none

  public static void main(String[] args) throws Exception {
    var relays = new HashMap<String, Relay>();
    var in = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    for (String line = in.readLine(); line != null; line = in.readLine()) {
      String[] fields = line.split(" ", -1);
      Map<String, String> headers = parseQuery(fields[2]);
      if (fields[1].equals("CONNECT")) {
        relays.put(fields[0], new Relay(fields[0], headers));
      } else {
        relays.get(fields[0]).execute(fields[1], headers, Base64.getDecoder().decode(fields[3]));
      }
    }
  }

  private Relay(String name, Map<String, String> login) {
    this.name = name;
    this.login = login;
    urls = Stream.of(login.get("urls").split(",")).map(URI::create).toList();
    var toSession = new ExecutorSubscribableChannel();
    toSession.subscribe(this::receive);
    handler = new StompBrokerRelayMessageHandler(fromSession, toSession, fromApplication, List.of());
    handler.setTcpClient(
        new ReactorNettyTcpClient<>(TcpClient.newConnection().remoteAddress(this::address), new StompReactorNettyCodec()));
    handler.setVirtualHost("/");
    handler.setClientLogin(login.get("login"));
    handler.setClientPasscode(login.get("passcode"));
    String[] heartbeats = login.get("heart-beat").split(",");
    handler.setSystemHeartbeatSendInterval(Long.parseLong(heartbeats[0]));
    handler.setSystemHeartbeatReceiveInterval(Long.parseLong(heartbeats[1]));
    handler.setApplicationEventPublisher(event -> setAvailable(((BrokerAvailabilityEvent) event).isBrokerAvailable()));
    handler.start();
    started.complete(null);
  }

  private InetSocketAddress address() {
    URI url = urls.get(failovers % urls.size());
    return new InetSocketAddress(url.getHost(), url.getPort());
  }

  /** Follows the system connection, which the relay reconnects by itself. */
  private void setAvailable(boolean available) {
    if (available) {
      started.join(); // the system connection can be ready before start returns, and until then the relay drops messages
      session = UUID.randomUUID().toString();
      send(StompCommand.CONNECT, Map.of("accept-version", login.get("accept-version")), new byte[0]);
    } else {
      failovers++;
      endSession();
    }
  }

  private synchronized void endSession() {
    if (session != null) {
      session = null;
      report("CLOSED", Map.of(), new byte[0]);
    }
  }

  private void execute(String command, Map<String, String> headers, byte[] body) {
    switch (command) {
      case "BROADCAST" -> new SimpMessagingTemplate(fromApplication).convertAndSend(headers.get("destination"), body);
      case "ACK", "NACK" -> {
        headers.put("id", headers.get("ack"));
        headers.keySet().retainAll(List.of("id", "receipt"));
        send(StompCommand.valueOf(command), headers, body);
      }
      case "CLOSE" -> {
        send(StompCommand.DISCONNECT, Map.of(), body);
        handler.stop();
      }
      default -> send(StompCommand.valueOf(command), headers, body);
    }
  }

  private void send(StompCommand command, Map<String, String> headers, byte[] body) {
    String id = session;
    if (id == null) {
      return; // the test sees the event CLOSED
    }
    var nativeHeaders = new HashMap<String, List<String>>();
    headers.forEach((key, value) -> nativeHeaders.put(key, List.of(value)));
    var accessor = StompHeaderAccessor.create(command, nativeHeaders);
    accessor.setSessionId(id);
    accessor.setLeaveMutable(true);
    fromSession.send(MessageBuilder.createMessage(body, accessor.getMessageHeaders()));
  }

  /** Reports a frame. A session has its own connection, which can still deliver frames after CLOSED. */
  private synchronized void receive(Message<?> message) {
    var accessor = StompHeaderAccessor.wrap(message);
    if (!accessor.getSessionId().equals(session)) {
      return;
    }
    byte[] body = (byte[]) message.getPayload();
    if (accessor.getCommand() == StompCommand.ERROR && body.length == 0) {
      endSession(); // the relay's own error for a lost connection
    } else if (!accessor.isHeartbeat()) {
      report(accessor.getCommand().name(), accessor.toNativeHeaderMap(), body);
    }
  }

  private void report(String event, Map<String, List<String>> headers, byte[] body) {
    var query = new StringJoiner("&");
    headers.forEach((key, values) -> query.add(URLEncoder.encode(key, UTF_8) + "=" + URLEncoder.encode(values.get(0), UTF_8)));
    System.out.println(name + " " + event + " " + query + " " + Base64.getEncoder().encodeToString(body));
  }

  private static Map<String, String> parseQuery(String query) {
    var headers = new HashMap<String, String>();
    for (String pair : query.isEmpty() ? new String[0] : query.split("&")) {
      String[] parts = pair.split("=", 2);
      headers.put(URLDecoder.decode(parts[0], UTF_8), URLDecoder.decode(parts[1], UTF_8));
    }
    return headers;
  }
}
