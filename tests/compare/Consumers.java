import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.BitSet;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorCompletionService;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.GroupIdNotFoundException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The Java clients of consumers.py, in one JVM that stays warm. Each line of input is a method's
 * name, the addresses, a topic, and further arguments. The answer is "result" and a number.
 */
record Consumers(String addresses, String topic) {
  private static final int RECORD_BYTES = 100;
  private static final int SHARE_CONSUMERS = 8;
  private static final Duration POLL = Duration.ofMillis(100);
  private static final double STALL_S = 60;
  private static final ExecutorService THREADS = Executors.newCachedThreadPool();

  public static void main(String[] unused) {
    try (var input = new BufferedReader(new InputStreamReader(System.in))) {
      for (String line; (line = input.readLine()) != null; ) {
        var words = List.of(line.split(" "));
        var clients = new Consumers(words.get(1), words.get(2));
        System.out.println("result " + clients.run(words.get(0), words.subList(3, words.size())));
      }
    } catch (Exception error) {
      error.printStackTrace();
    }
    // The threads of the clients would keep the JVM running.
    System.exit(1);
  }

  private double run(String method, List<String> words) throws Exception {
    int[] n = words.stream().mapToInt(Integer::parseInt).toArray();
    switch (method) {
      case "create" -> create(n[0]);
      case "sync" -> sync(n[0] == 1);
      case "fill" -> fill(n[0], 0, n[1], 0);
      case "join" -> join(n[0]);
      case "earliest" -> startAtEarliest(topic);
      case "share" -> {
        return share(n[0], n[1], n[2]);
      }
      case "traffic" -> {
        return traffic(n[0], n[1], n[2], n[3]);
      }
      case "zones" -> {
        return zones(n[0], n[1], n[2], n[3], n[4]);
      }
      default -> throw new IllegalArgumentException(method);
    }
    return 0;
  }

  private void create(int partitions) throws Exception {
    try (var admin = Admin.create(settings())) {
      admin.createTopics(List.of(new NewTopic(topic, partitions, (short) 3))).all().get();
    }
  }

  private void sync(boolean isOn) throws Exception {
    configure(ConfigResource.Type.TOPIC, topic, "flush.messages", isOn ? 1 : Long.MAX_VALUE);
  }

  private void configure(ConfigResource.Type type, String name, String key, Object value)
      throws Exception {
    var set = new AlterConfigOp(new ConfigEntry(key, value.toString()), AlterConfigOp.OpType.SET);
    try (var admin = Admin.create(settings())) {
      var resource = new ConfigResource(type, name);
      admin.incrementalAlterConfigs(Map.of(resource, List.of(set))).all().get();
    }
  }

  private void startAtEarliest(String group) throws Exception {
    configure(ConfigResource.Type.GROUP, group, "share.auto.offset.reset", "earliest");
  }

  /** Waits until all members of the topic's share group have the assignment of its last epoch. */
  private void join(int members) throws Exception {
    try (var admin = Admin.create(settings())) {
      var described = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic);
      long leaders = described.partitions().stream().map(it -> it.leader()).distinct().count();
      check(leaders > 1, "one node leads all partitions");
      for (double start = now(); now() - start < STALL_S; Thread.sleep(500)) {
        try {
          var group = admin.describeShareGroups(List.of(topic)).all().get().get(topic);
          var ready =
              group.members().stream()
                  .filter(it -> it.memberEpoch() == group.groupEpoch())
                  .filter(it -> !it.assignment().topicPartitions().isEmpty());
          if (ready.count() == members) {
            // A fetch of an earlier assignment still waits, and would take another member's jobs.
            Thread.sleep(1500);
            return;
          }
        } catch (ExecutionException error) {
          check(error.getCause() instanceof GroupIdNotFoundException, error.toString());
        }
      }
    }
    check(false, "the workers did not get their partitions");
  }

  /** Writes numbered records to the partitions in turn, spread over that many milliseconds. */
  private Void fill(int partitions, int first, int end, int ms) throws Exception {
    var failure = new AtomicReference<Exception>();
    try (var producer = new KafkaProducer<byte[], byte[]>(settings())) {
      // A new Kafka leader can refuse a batch and accept the next, which stalls the producer.
      for (int number = first; number < first + partitions; number++) {
        producer.send(record(number % partitions, number)).get();
      }
      double start = now();
      for (int number = first + partitions; number < end; number++) {
        sleepUntil(start + ms / 1e3 * (number - first) / (end - first));
        var record = record(number % partitions, number);
        producer.send(record, (done, error) -> failure.compareAndSet(null, error));
      }
    }
    check(failure.get() == null, "a write failed: " + failure.get());
    return null;
  }

  /** Returns the rate of a new share group, from the record {@code first} until either limit. */
  private double share(int first, int end, int ms) throws Exception {
    String group = topic + "-" + System.nanoTime();
    startAtEarliest(group);
    var drain = new Drain(first, end, ms / 1e3);
    Callable<Void> member =
        () -> {
          try (var consumer = new KafkaShareConsumer<byte[], byte[]>(settings("group.id", group))) {
            consumer.subscribe(List.of(topic));
            while (drain.add(consumer.poll(POLL))) {
              // The first members must not use up the backlog before the others have joined.
              if (drain.isJoining()) {
                Thread.sleep(POLL.toMillis());
              }
            }
            // Closing would release the last records, and another member would repeat them.
            for (var error : consumer.commitSync().values()) {
              check(error.isEmpty(), "an acknowledgement failed: " + error);
            }
          }
          return null;
        };
    var members = new ExecutorCompletionService<Void>(THREADS);
    IntStream.range(0, SHARE_CONSUMERS).forEach(it -> members.submit(member));
    for (int ended = 0; ended < SHARE_CONSUMERS; ended++) {
      members.take().get();
    }
    return drain.rate;
  }

  /** The progress of a share group. */
  private static final class Drain {
    private final BitSet seen = new BitSet();
    private final Set<Thread> served = new HashSet<>();
    private final int first;
    private final int end;
    private final double limitS;
    private int count;
    private int countAtStart;
    private double startedAt;
    private double progressAt = now();
    private double rate;

    Drain(int first, int end, double limitS) {
      this.first = first;
      this.end = end;
      this.limitS = limitS;
    }

    /** Whether a member has had no record yet. Without records to skip, nobody waits for it. */
    synchronized boolean isJoining() {
      return first > 0 && served.size() < SHARE_CONSUMERS;
    }

    /** Returns whether the measurement continues. */
    synchronized boolean add(ConsumerRecords<byte[], byte[]> records) {
      for (var record : records) {
        int number = number(record.value());
        if (seen.get(number)) {
          throw new IllegalStateException("record " + number + " was delivered twice");
        }
        seen.set(number);
      }
      count += records.count();
      if (!records.isEmpty()) {
        progressAt = now();
        served.add(Thread.currentThread());
      }
      check(now() - progressAt < STALL_S, "the group stalled after " + count + " records");
      check(countAtStart > 0 || count < end, "the backlog ended before the measurement began");
      if (countAtStart == 0 && count > first && !isJoining()) {
        countAtStart = count;
        startedAt = now();
      } else if (countAtStart > 0 && rate == 0 && (count >= end || now() - startedAt > limitS)) {
        rate = (count - countAtStart) / (now() - startedAt);
      }
      return rate == 0;
    }
  }

  /** Returns a consumer's bytes in both directions, per record after the record {@code first}. */
  private double traffic(int partitions, int first, int end, int pauseMs) throws Exception {
    try (var consumer = consumer(partitions, "");
        var producer = new KafkaProducer<byte[], byte[]>(settings("linger.ms", 0))) {
      consumer.assignment().forEach(consumer::position);
      double before = 0;
      for (int number = 0; number < end; number++) {
        if (number == first) {
          before = exchangedBytes(consumer);
        }
        double next = now() + pauseMs / 1e3;
        producer.send(record(0, number)).get();
        var records = poll(consumer);
        boolean isNext = number(records.iterator().next().value()) == number;
        check(isNext && records.count() == 1, "expected only record " + number);
        sleepUntil(next);
      }
      return (exchangedBytes(consumer) - before) / (end - first);
    }
  }

  /** Reads a backlog and live records, and returns the share of bytes from other nodes. */
  private double zones(int partitions, int node, int backlog, int end, int ms) throws Exception {
    try (var consumer = consumer(partitions, "rack-" + node)) {
      var writer = THREADS.submit(() -> fill(partitions, backlog, end, ms));
      int[] next = IntStream.range(0, partitions).toArray();
      for (int count = 0; count < end; ) {
        for (var record : poll(consumer)) {
          int expected = next[record.partition()];
          check(number(record.value()) == expected, "expected record " + expected + ": " + record);
          next[record.partition()] += partitions;
          count++;
        }
      }
      writer.get();
      check(consumer.poll(POLL).isEmpty(), "a record arrived after the last one");
      double local = metric(consumer, "incoming-byte-total", "node-" + node);
      return 1 - local / metric(consumer, "incoming-byte-total", null);
    }
  }

  private KafkaConsumer<byte[], byte[]> consumer(int partitions, String rack) {
    // Without a policy, an offset reset is an error.
    var settings = settings("client.rack", rack, "auto.offset.reset", "none");
    var consumer = new KafkaConsumer<byte[], byte[]>(settings);
    var all = IntStream.range(0, partitions).mapToObj(it -> new TopicPartition(topic, it)).toList();
    consumer.assign(all);
    consumer.seekToBeginning(all);
    return consumer;
  }

  private static ConsumerRecords<byte[], byte[]> poll(KafkaConsumer<byte[], byte[]> consumer) {
    var records = consumer.poll(Duration.ofSeconds((long) STALL_S));
    check(!records.isEmpty(), "the consumer stalled");
    return records;
  }

  private static double exchangedBytes(KafkaConsumer<?, ?> consumer) {
    return metric(consumer, "incoming-byte-total", null)
        + metric(consumer, "outgoing-byte-total", null);
  }

  /** Returns a metric of the connections to a node, or of all connections if that is null. */
  private static double metric(KafkaConsumer<?, ?> consumer, String name, String node) {
    return consumer.metrics().values().stream()
        .filter(it -> it.metricName().name().equals(name))
        .filter(it -> Objects.equals(it.metricName().tags().get("node-id"), node))
        .mapToDouble(it -> (double) it.metricValue())
        .sum();
  }

  private Map<String, Object> settings(Object... pairs) {
    var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", addresses));
    for (String part : List.of("key", "value")) {
      settings.put(part + ".serializer", ByteArraySerializer.class);
      settings.put(part + ".deserializer", ByteArrayDeserializer.class);
    }
    for (int at = 0; at < pairs.length; at += 2) {
      settings.put((String) pairs[at], pairs[at + 1]);
    }
    return settings;
  }

  private ProducerRecord<byte[], byte[]> record(int partition, int number) {
    byte[] value = new byte[RECORD_BYTES];
    // A broker that compresses its files would store zeros almost for free.
    ThreadLocalRandom.current().nextBytes(value);
    ByteBuffer.wrap(value).putInt(number);
    return new ProducerRecord<>(topic, partition, null, value);
  }

  private static int number(byte[] value) {
    return ByteBuffer.wrap(value).getInt();
  }

  private static double now() {
    return System.nanoTime() / 1e9;
  }

  private static void sleepUntil(double time) throws InterruptedException {
    TimeUnit.NANOSECONDS.sleep((long) (1e9 * (time - now())));
  }

  private static void check(boolean isTrue, String problem) {
    if (!isTrue) {
      throw new IllegalStateException(problem);
    }
  }
}
