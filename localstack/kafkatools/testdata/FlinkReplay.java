import java.time.Duration;
import java.util.concurrent.locks.LockSupport;
import org.apache.flink.api.common.JobExecutionResult;
import org.apache.flink.api.common.accumulators.LongCounter;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.connector.kafka.source.reader.deserializer.KafkaRecordDeserializationSchema;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;
import org.apache.flink.streaming.api.windowing.assigners.TumblingEventTimeWindows;
import org.apache.flink.util.Collector;
import org.apache.flink.util.OutputTag;
import org.apache.kafka.clients.consumer.ConsumerRecord;

/**
 * Counts each partition's records in hourly windows of event time, and prints how many were in time
 * and how many late: FlinkReplay BOOTSTRAP TOPIC RECORDS_PER_SECOND.
 */
public class FlinkReplay {
  static final TypeInformation<Tuple2<Integer, Long>> COUNT = Types.TUPLE(Types.INT, Types.LONG);

  public static void main(String[] args) throws Exception {
    Configuration c = new Configuration();
    c.setString("rest.bind-address", "127.0.0.1");
    c.setString("jobmanager.bind-host", "127.0.0.1");
    StreamExecutionEnvironment env = StreamExecutionEnvironment.createLocalEnvironment(1, c);

    KafkaSource<Tuple2<Integer, Long>> source =
        KafkaSource.<Tuple2<Integer, Long>>builder()
            .setBootstrapServers(args[0])
            .setTopics(args[1])
            .setStartingOffsets(OffsetsInitializer.earliest())
            .setBounded(OffsetsInitializer.latest())
            .setDeserializer(new Work(Long.parseLong(args[2])))
            .build();
    WatermarkStrategy<Tuple2<Integer, Long>> watermarks =
        WatermarkStrategy.<Tuple2<Integer, Long>>forMonotonousTimestamps().withIdleness(Duration.ofSeconds(10));

    OutputTag<Tuple2<Integer, Long>> late = new OutputTag<>("late", COUNT);
    var hours =
        env.fromSource(source, watermarks, args[1])
            .keyBy(count -> count.f0, Types.INT)
            .window(TumblingEventTimeWindows.of(Duration.ofHours(1)))
            .sideOutputLateData(late)
            .sum(1);
    hours.map(new Total("counted")).sinkTo(new DiscardingSink<>());
    hours.getSideOutput(late).map(new Total("late")).sinkTo(new DiscardingSink<>());

    JobExecutionResult result = env.execute();
    long counted = result.getAccumulatorResult("counted");
    long missed = result.getAccumulatorResult("late");
    System.out.printf("result: %d counted, %d late, %d ms%n", counted, missed, result.getNetRuntime());
  }

  /** Stands for what a job does with a record, which takes the same time on any machine. */
  static class Work implements KafkaRecordDeserializationSchema<Tuple2<Integer, Long>> {
    /** So much time may be made up for after a wait for records. */
    static final long SLACK_NANOS = 100_000_000;

    final long nanosEach;
    long due = Long.MIN_VALUE;

    Work(long perSecond) {
      nanosEach = 1_000_000_000 / perSecond;
    }

    @Override
    public void deserialize(ConsumerRecord<byte[], byte[]> record, Collector<Tuple2<Integer, Long>> out) {
      long now = System.nanoTime();
      due = Math.max(due, now - SLACK_NANOS) + nanosEach;
      LockSupport.parkNanos(due - now);
      out.collect(Tuple2.of(record.partition(), 1L));
    }

    @Override
    public TypeInformation<Tuple2<Integer, Long>> getProducedType() {
      return COUNT;
    }
  }

  /** Adds the counts up in an accumulator of the job. */
  static class Total extends RichMapFunction<Tuple2<Integer, Long>, Long> {
    final String name;
    final LongCounter sum = new LongCounter();

    Total(String name) {
      this.name = name;
    }

    @Override
    public void open(OpenContext context) {
      getRuntimeContext().addAccumulator(name, sum);
    }

    @Override
    public Long map(Tuple2<Integer, Long> count) {
      sum.add(count.f1);
      return count.f1;
    }
  }
}
