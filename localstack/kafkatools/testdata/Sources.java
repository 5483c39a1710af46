import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Does what exactly-once source tasks of Kafka Connect do, and replaces them every few seconds:
 * Sources BOOTSTRAP SOURCES DIR.
 *
 * <p>Source n writes numbered lines to partition n of the topic lines and, in the same transaction,
 * how far it is to the topic positions. A line is "NUMBER LEFT TASK/TRANSACTION", where LEFT more
 * follow in its transaction. Once DIR/stop exists each source commits a line with the key "last".
 * Counts go to DIR/counts. A source that loses a commit writes a line that says so.
 */
public class Sources {
  static final int HANG_MS = 40_000;
  static final Map<String, Long> counts = new ConcurrentSkipListMap<>();
  static String bootstrap;
  static Path dir;

  public static void main(String[] args) throws Exception {
    bootstrap = args[0];
    dir = Path.of(args[2]);
    for (int n = 0; n < Integer.parseInt(args[1]); n++) {
      new Source(n).start();
    }
    while (true) {
      Files.writeString(dir.resolve("counts"), counts.toString());
      Thread.sleep(1000);
    }
  }

  static int random(int below) {
    return ThreadLocalRandom.current().nextInt(below);
  }

  static void count(String what) {
    counts.merge(what, 1L, Long::sum);
  }

  /** Notes the failure of a task that nobody has fenced. Connect would leave it failed. */
  static void failed(String task, Throwable e) {
    System.out.println(Instant.now() + " " + task + " failed: " + e + ", cause: " + e.getCause());
    count("failed with " + (e.getCause() == null ? e : e.getCause()).getClass().getSimpleName());
  }

  /** One transactional id, with one task after the other. */
  static class Source extends Thread {
    final int partition;
    final boolean slow; // absent from most segments, with transactions that outlast merges and restarts
    final TopicPartition positions;
    final Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap)); // a shared one takes calls in turn
    final AtomicLong acknowledged = new AtomicLong();
    volatile Instant lastCommit = Instant.now();
    volatile boolean finished;

    Source(int partition) {
      super("source" + partition);
      this.partition = partition;
      slow = partition % 4 == 0;
      positions = new TopicPartition("positions", slow ? partition : partition % 16); // the slow hold up nobody
    }

    @Override
    public void run() {
      for (int n = 0; !finished; n++) {
        Task task = new Task(this, n);
        try {
          admin.fenceProducers(List.of(getName())).all().get();
          count("fencings");
          task.producer.initTransactions();
          task.position = position();
          task.start();
          task.join(1 + random(random(3) == 0 ? 200 : 8000));
          while (overdue() && task.isAlive() && !task.doomed) {
            task.join(100);
          }
          if (task.doomed) {
            task.join(1 + random(HANG_MS));
          }
          task.doomed = true;
          if (random(2) == 0) {
            task.producer.close(Duration.ZERO); // as if killed; the others go on as zombies
          }
        } catch (KafkaException | ExecutionException | InterruptedException e) {
          failed(task.getName(), e);
          task.producer.close(Duration.ZERO);
        }
      }
    }

    /** Whether it is to be left alone until it commits: bad luck must not look like a stall. */
    boolean overdue() {
      return lastCommit.plusSeconds(15).isBefore(Instant.now());
    }

    /** Reads the committed positions up to the log's end, past transactions that are open now. */
    long position() throws ExecutionException, InterruptedException {
      long end = admin.listOffsets(Map.of(positions, OffsetSpec.latest())).partitionResult(positions).get().offset();
      Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "isolation.level", "read_committed",
          "auto.offset.reset", "none", "fetch.max.wait.ms", 50, "metric.reporters", "");
      try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
        consumer.assign(List.of(positions));
        consumer.seekToBeginning(List.of(positions));
        long position = 0;
        while (consumer.position(positions) < end) {
          for (var record : consumer.poll(Duration.ofMillis(50))) {
            if (record.key().equals(getName())) {
              position = Long.parseLong(record.value().split(" ")[0]);
            }
          }
        }
        return position;
      }
    }
  }

  /** One producer, which writes until it is closed or fenced. */
  static class Task extends Thread {
    final Source source;
    final KafkaProducer<String, String> producer;
    long position;
    volatile boolean doomed; // it hangs or is replaced, so it may fail

    Task(Source source, int n) {
      super(source.getName() + "." + n);
      this.source = source;
      Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "transactional.id", source.getName(),
          "client.id", getName(), "linger.ms", random(6), "batch.size", 512 << random(6),
          "delivery.timeout.ms", Integer.MAX_VALUE, "transaction.timeout.ms", HANG_MS / 2 + random(HANG_MS), "metric.reporters", "",
          // An impatient one repeats requests that a paused broker has yet to read.
          "request.timeout.ms", random(3) == 0 ? 500 : 30000);
      producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
    }

    @Override
    public void run() {
      try {
        for (int n = 0; !source.finished; n++) {
          transaction(getName() + "/" + n);
          sleep(random(source.slow ? 2000 : 10));
        }
      } catch (KafkaException | IllegalStateException | InterruptedException e) {
        count("cut short");
        if (!doomed) {
          failed(getName(), e);
        }
      } finally {
        producer.close(Duration.ZERO);
      }
    }

    void transaction(String name) throws InterruptedException {
      boolean last = Files.exists(dir.resolve("stop"));
      int lines = last ? 1 : 1 + random(50);
      producer.beginTransaction();
      // No zombie commits this: whoever got further has fenced it.
      if (position < source.acknowledged.get()) {
        send(null, name + " is at " + position + ", but " + source.acknowledged + " lines were acknowledged");
      }
      for (int i = 0; i < lines; i++) {
        send(last ? "last" : null, (position + i) + " " + (lines - 1 - i) + " " + name);
        if (random(25) == 0) {
          sleep(random(random(10) == 0 ? 800 : 10)); // ends a batch, or outlasts segments
        }
      }
      producer.send(new ProducerRecord<>("positions", source.positions.partition(), source.getName(), (position + lines) + " " + name));
      if (source.slow && !last && !source.overdue() && random(5) == 0) {
        doomed = true;
        count("hung");
        sleep(random(HANG_MS));
      }
      producer.flush(); // or the client may let EndTxn overtake batches: docs/groups-and-transactions.md
      if (random(6) == 0) {
        producer.abortTransaction();
        count("aborted");
        return;
      }
      producer.commitTransaction();
      count("committed");
      source.lastCommit = Instant.now();
      position += lines;
      source.acknowledged.accumulateAndGet(position, Math::max);
      if (last) {
        source.finished = true;
      }
    }

    void send(String key, String line) {
      producer.send(new ProducerRecord<>("lines", source.partition, key, line));
    }
  }
}
