import java.io.BufferedOutputStream;
import java.io.PrintStream;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Reads a topic from its start with the consumer's defaults: Replay BOOTSTRAP TOPIC RECORDS RACK.
 * It prints "begin" once it knows the offsets, and then each record's partition and timestamp.
 */
public class Replay {
  public static void main(String[] args) {
    String topic = args[1];
    long left = Long.parseLong(args[2]);
    Properties settings = new Properties();
    settings.put("bootstrap.servers", args[0]);
    settings.put("client.rack", args[3]);
    PrintStream out = new PrintStream(new BufferedOutputStream(System.out, 1 << 16));

    try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
      List<TopicPartition> all = consumer.partitionsFor(topic).stream().map(p -> new TopicPartition(topic, p.partition())).toList();
      consumer.assign(all);
      consumer.seekToBeginning(all);
      all.forEach(consumer::position);
      out.println("begin");
      out.flush();

      while (left > 0) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          out.println(record.partition() + " " + record.timestamp());
          left--;
        }
      }
      out.flush();
    }
  }
}
