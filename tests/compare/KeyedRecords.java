import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Sends keyed records at a steady rate to a group's consumer, with default settings. Each line of
 * input has the servers, the topic, the seconds, the partitions and the rate of one run. The output
 * has PerfTest's format.
 */
final class KeyedRecords {
  private static final long SECOND_NS = 1_000_000_000L;
  private static final Duration POLL = Duration.ofMillis(20);

  public static void main(String[] unused) throws Exception {
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      if (!line.isEmpty()) {
        run(line.split(" "));
      }
      System.out.println("done");
    }
  }

  private static void run(String[] words) throws Exception {
    String servers = words[0];
    String topic = words[1];
    int seconds = Integer.parseInt(words[2]);
    int partitions = Integer.parseInt(words[3]);
    int rate = Integer.parseInt(words[4]);
    Map<String, Object> settings = Map.of("bootstrap.servers", servers, "group.id", topic);
    var decoder = new ByteArrayDeserializer();
    try (var admin = Admin.create(Map.of("bootstrap.servers", servers));
        var consumer = new KafkaConsumer<>(settings, decoder, decoder)) {
      admin.createTopics(List.of(new NewTopic(topic, partitions, (short) 3))).all().get();
      consumer.subscribe(List.of(topic));
      while (consumer.assignment().size() < partitions) {
        consumer.poll(POLL);
      }
      consumer.assignment().forEach(consumer::position);
      var producing = CompletableFuture.runAsync(() -> produce(servers, topic, seconds, rate));
      for (int second = 1; second <= seconds; second++) {
        report(consumer, second);
      }
      producing.get();
      // Otherwise closing retries the commit of the deleted topic's offsets for 30 s.
      consumer.unsubscribe();
      admin.deleteTopics(List.of(topic)).all().get();
    }
  }

  private static void produce(String servers, String topic, int seconds, int rate) {
    Map<String, Object> to = Map.of("bootstrap.servers", servers);
    var random = new Random(1);
    try (var producer =
        new KafkaProducer<>(to, new StringSerializer(), new ByteArraySerializer())) {
      producer.partitionsFor(topic);
      long start = System.nanoTime();
      for (int number = 0; number < seconds * rate; number++) {
        long due = start + number * SECOND_NS / rate;
        while (System.nanoTime() < due) {
          LockSupport.parkNanos(due - System.nanoTime());
        }
        var value = new byte[1024];
        random.nextBytes(value);
        ByteBuffer.wrap(value).putLong(due);
        producer.send(new ProducerRecord<>(topic, Integer.toString(number), value));
      }
    }
  }

  private static void report(KafkaConsumer<byte[], byte[]> consumer, int second) {
    var micros = new ArrayList<Long>();
    long start = System.nanoTime();
    while (System.nanoTime() < start + SECOND_NS) {
      var records = consumer.poll(POLL);
      long now = System.nanoTime();
      records.forEach(it -> micros.add((now - ByteBuffer.wrap(it.value()).getLong()) / 1000));
    }
    Collections.sort(micros);
    int count = micros.size();
    long rate = count * SECOND_NS / (System.nanoTime() - start);
    long median = count == 0 ? 0 : micros.get(count / 2);
    long p99 = count == 0 ? 0 : micros.get(count * 99 / 100);
    var format = "time %d s, received: %d msg/s, consumer latency: 0/%d/0/0/%d%n";
    System.out.printf(format, second, rate, median, p99);
  }
}
