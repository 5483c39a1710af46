import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Writes to each partition of a topic in turn, with Java's defaults, until it is killed. For each record it
 * prints the partition and the Unix milliseconds of its sending and acknowledgement, or why it failed.
 */
public class Pauses {
    public static void main(String[] args) throws InterruptedException {
        String brokers = args[0];
        String topic = args[1];
        int partitions = Integer.parseInt(args[2]);
        long pauseMillis = Long.parseLong(args[3]);

        Map<String, Object> settings = Map.of("bootstrap.servers", brokers);
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (int n = 0; ; n++) {
                long sent = System.currentTimeMillis();
                var record = new ProducerRecord<byte[], byte[]>(topic, n % partitions, null, new byte[100]);
                producer.send(record, (metadata, error) ->
                    System.out.println(error == null ? metadata.partition() + " " + sent + " " + System.currentTimeMillis() : error));
                Thread.sleep(pauseMillis);
            }
        }
    }
}
