import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** An application that runs until it is killed, with the library's defaults; scenarios.md says what it prints. */
final class Relay {
    private Relay() {}

    /** The arguments are the role, the login's file, and settings. */
    static void run(String[] args) throws Exception {
        Properties login = Login.read(args[1]);
        Properties settings = Login.settings(login);
        for (int i = 2; i < args.length; i++) {
            String[] setting = args[i].split("=", 2);
            settings.put(setting[0], setting[1]);
        }

        if (args[0].equals("produce")) {
            produce(settings, login.getProperty("topic"));
        } else {
            settings.put("group.id", login.get("group"));
            consume(settings, login.getProperty("topic"));
        }
    }

    private static void produce(Properties settings, String topic) {
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        awaitTopic(producer, topic);

        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(value ->
            producer.send(new ProducerRecord<>(topic, value, value), (sent, error) ->
                System.out.println(error == null ? "acknowledged " + value : "failed " + value + " " + error)));
    }

    /** On a busy machine a JVM's first login can outlast max.block.ms, which would fail the first record. */
    private static void awaitTopic(KafkaProducer<?, ?> producer, String topic) {
        while (true) {
            try {
                producer.partitionsFor(topic);
                return;
            } catch (TimeoutException e) {
                System.err.println(e);
            }
        }
    }

    private static void consume(Properties settings, String topic) {
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) {
            for (var got : consumer.poll(Duration.ofSeconds(1))) {
                System.out.println("read " + got.partition() + " " + got.offset() + " " + got.value());
            }
        }
    }
}
