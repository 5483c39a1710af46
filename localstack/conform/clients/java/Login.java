import java.io.FileReader;
import java.io.Reader;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;
import org.apache.kafka.common.serialization.StringSerializer;

/** One attempt to write with some credentials; scenarios.md has its file. */
public final class Login {
    private Login() {}

    static Properties read(String file) throws Exception {
        Properties l = new Properties();
        try (Reader in = new FileReader(file)) {
            l.load(in);
        }
        return l;
    }

    /** The client's settings for a login. */
    static Properties settings(Properties l) {
        Properties p = new Properties();
        p.putAll(Map.of("bootstrap.servers", l.get("bootstrap"), "security.protocol", l.get("protocol"),
            "ssl.truststore.type", "PEM", "ssl.truststore.location", l.get("ca")));
        if (!l.get("pair").equals("")) p.putAll(Map.of("ssl.keystore.type", "PEM", "ssl.keystore.location", l.get("pair")));
        String mechanism = l.getProperty("mechanism");
        if (!mechanism.isEmpty()) {
            String module = Map.of("PLAIN", "plain.Plain", "OAUTHBEARER", "oauthbearer.OAuthBearer").getOrDefault(mechanism, "scram.Scram");
            p.put("sasl.mechanism", mechanism);
            p.put("sasl.jaas.config", String.format("org.apache.kafka.common.security.%sLoginModule required username=\"%s\" password=\"%s\";",
                module, l.get("user"), l.get("secret")));
        }
        if (mechanism.equals("OAUTHBEARER")) p.put("sasl.login.callback.handler.class", GivenToken.class);
        return p;
    }

    static void attempt(String file) throws Exception {
        Properties l = read(file), p = settings(l);
        p.put("max.block.ms", l.get("seconds") + "000");
        try (var producer = new KafkaProducer<>(p, new StringSerializer(), new StringSerializer())) {
            for (int n = Integer.parseInt(l.getProperty("records")); n > 0; n--) {
                producer.send(new ProducerRecord<>(l.getProperty("topic"), "x")).get();
                Thread.sleep(100);
            }
        }
    }

    private record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs) implements OAuthBearerToken {}

    /** Hands the token over unread, so that it is the broker who refuses a bad one. */
    public static final class GivenToken implements AuthenticateCallbackHandler {
        private String token;

        @Override public void configure(Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> jaas) {
            token = (String) jaas.get(0).getOptions().get("password");
        }

        @Override public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
            if (!(callbacks[0] instanceof OAuthBearerTokenCallback c)) throw new UnsupportedCallbackException(callbacks[0]);
            c.token(new Token(token, Set.of(), System.currentTimeMillis() + 3_600_000, "client", null));
        }

        @Override public void close() {}
    }
}
