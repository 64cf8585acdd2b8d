import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.DefaultSaslConfig;
import com.rabbitmq.client.impl.CredentialsProvider;
import com.rabbitmq.client.impl.CredentialsRefreshService;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.time.Duration;
import java.util.Base64;
import java.util.concurrent.Callable;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/**
 * Logs in over TLS: with a token for its password, which is renewed, and with a certificate.
 *
 * <p>{@code java -cp 'lib/*' Secured.java PORT FOLDER FIRST_TOKEN NEXT_TOKEN}: FOLDER has the
 * certificates of the authority ("ca") and of the client. The first token is for queues whose names
 * begin with "first", and the next one for those with "next".
 */
class Secured {
  private static final char[] NO_PASSWORD = {};
  private static final long CONFIRM_MS = 20_000;

  public static void main(String[] args) throws Exception {
    int port = Integer.parseInt(args[0]);
    Path folder = Path.of(args[1]);

    ConnectionFactory byToken = factory(port, folder, false);
    var login = new Login(args[2]);
    byToken.setCredentialsProvider(login);
    byToken.setCredentialsRefreshService(login);
    try (Connection connection = byToken.newConnection()) {
      roundTrip(connection, "first.java");
      refused(connection, "next.java");
      login.renew(args[3]);
      roundTrip(connection, "next.java");
      refused(connection, "first.java");
    }
    System.out.println("token renewed");

    ConnectionFactory byCertificate = factory(port, folder, true);
    byCertificate.setSaslConfig(DefaultSaslConfig.EXTERNAL);
    try (Connection connection = byCertificate.newConnection()) {
      roundTrip(connection, "certificate.java");
    }
    System.out.println("certificate accepted");
  }

  /** A login with a token, and the client's own way to renew it. */
  private static class Login implements CredentialsProvider, CredentialsRefreshService {
    private volatile String token;
    private volatile Callable<Boolean> update; // sends the token to the server

    Login(String token) {
      this.token = token;
    }

    void renew(String next) throws Exception {
      token = next;
      if (!update.call()) {
        throw new AssertionError("the client has not updated its secret");
      }
    }

    @Override
    public String getUsername() {
      return "";
    }

    @Override
    public String getPassword() {
      return token;
    }

    @Override
    public Duration getTimeBeforeExpiration() {
      return Duration.ofMinutes(5); // without one, the client would not renew it
    }

    @Override
    public String register(CredentialsProvider provider, Callable<Boolean> refresh) {
      update = refresh;
      return "login";
    }

    @Override
    public void unregister(CredentialsProvider provider, String registration) {}

    @Override
    public boolean isApproachingExpiration(Duration left) {
      return false;
    }
  }

  private static ConnectionFactory factory(int port, Path folder, boolean certificate) throws Exception {
    KeyStore trusted = emptyStore();
    trusted.setCertificateEntry("ca", certificate(folder.resolve("ca.pem")));
    var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    trust.init(trusted);
    KeyStore own = emptyStore();
    if (certificate) {
      Certificate[] chain = {certificate(folder.resolve("client.pem"))};
      String text = Files.readString(folder.resolve("client.key")).replaceAll("-----[^-]+-----", "");
      var key = new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(text));
      own.setKeyEntry("own", KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm()).generatePrivate(key), NO_PASSWORD, chain);
    }
    var keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
    keys.init(own, NO_PASSWORD);
    var context = SSLContext.getInstance("TLS");
    context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
    var factory = new ConnectionFactory();
    factory.setHost("localhost");
    factory.setPort(port);
    factory.useSslProtocol(context);
    factory.enableHostnameVerification();
    return factory;
  }

  private static KeyStore emptyStore() throws Exception {
    var store = KeyStore.getInstance("PKCS12");
    store.load(null, NO_PASSWORD);
    return store;
  }

  private static Certificate certificate(Path file) throws Exception {
    return CertificateFactory.getInstance("X.509").generateCertificate(new ByteArrayInputStream(Files.readAllBytes(file)));
  }

  private static void roundTrip(Connection connection, String queue) throws Exception {
    Channel channel = connection.createChannel();
    channel.confirmSelect();
    channel.queueDeclare(queue, true, false, false, null);
    channel.basicPublish("", queue, null, queue.getBytes(StandardCharsets.UTF_8));
    channel.waitForConfirmsOrDie(CONFIRM_MS);
    String got = new String(channel.basicGet(queue, true).getBody(), StandardCharsets.UTF_8);
    if (!got.equals(queue)) {
      throw new AssertionError(queue + " has " + got);
    }
    channel.queueDelete(queue);
    channel.close();
  }

  private static void refused(Connection connection, String queue) throws Exception {
    try {
      connection.createChannel().queueDeclare(queue, true, false, false, null);
    } catch (IOException e) {
      if (e.getCause() != null && e.getCause().getMessage().contains("reply-code=403")) {
        return;
      }
      throw e;
    }
    throw new AssertionError(queue + " was declared");
  }
}
