import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import java.util.stream.LongStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.LongSerializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.CloseOptions.GroupMembershipOperation;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.state.KeyValueStore;

/**
 * Kafka Streams with exactly_once_v2 sums sales by shop, through a kill, restore or migration.
 *
 * <p>Each sale has a different amount and yields one total. So the differences between the
 * consecutive totals of each shop must be exactly the amounts.
 */
final class StreamsTotals {
  private static final int PARTITIONS = 4;
  private static final int SHOPS = 7;
  private static final int SALES_PER_STEP = 200;

  private Map<String, Object> servers;
  private long lastAmount;

  private StreamsTotals(String addresses) {
    servers = Map.of("bootstrap.servers", addresses);
  }

  public static void main(String[] args) {
    var test = new StreamsTotals(args[0]);
    switch (args[1]) {
      case "kill" -> Check.run(test::throughKill);
      case "restore" -> Check.run(test::throughRestore);
      default -> Check.run(() -> test.throughMigration(args[2]));
    }
  }

  private void throughKill() throws Exception {
    createTopics();
    var streams = start();
    sellDuring(() -> {});
    checkTotals();
    int coordinator = transactionCoordinator();
    sellDuring(() -> Check.request("kill " + coordinator));
    Check.equal("the sales", checkTotals(), range(1, lastAmount));
    stop(streams);

    streams = start();
    sellDuring(() -> {});
    Check.equal("the sales", checkTotals(), range(1, lastAmount));
    stop(streams);
  }

  private void throughRestore() throws Exception {
    createTopics();
    var streams = start();
    sellDuring(() -> {});
    checkTotals();
    long beforeBackup = lastAmount;
    sellDuring(() -> Check.request("backup"));
    long lost = lastAmount;
    checkTotals();
    stop(streams);
    Check.request("restore");

    streams = start();
    sellDuring(() -> {});
    var sales = checkTotals();
    Check.equal("the sales before the backup", sales.containsAll(range(1, beforeBackup)), true);
    Check.equal("the last sale after the backup", sales.contains(lost), false);
    Check.equal(
        "the sales after the restore", sales.containsAll(range(lost + 1, lastAmount)), true);
    stop(streams);

    // This changelog has records of both clusters.
    streams = start();
    sellDuring(() -> {});
    checkTotals();
    stop(streams);
  }

  private void throughMigration(String newAddresses) throws Exception {
    createTopics();
    var streams = start();
    sellDuring(() -> {});
    checkTotals();
    var running = streams;
    // The later sales are still unprocessed at the cutover, and the local state is kept.
    sellDuring(
        () ->
            running.close(
                CloseOptions.groupMembershipOperation(GroupMembershipOperation.LEAVE_GROUP)));
    Check.request("promote");
    servers = Map.of("bootstrap.servers", newAddresses);

    // The second start reads a changelog with records of both clusters.
    for (int start = 0; start < 2; start++) {
      streams = start();
      sellDuring(() -> {});
      Check.equal("the sales", checkTotals(), range(1, lastAmount));
      stop(streams);
    }
  }

  private void createTopics() throws Exception {
    try (var admin = Admin.create(servers)) {
      for (var name : List.of("sales", "totals")) {
        var topic = new NewTopic(name, Optional.of(PARTITIONS), Optional.empty());
        admin.createTopics(List.of(topic)).all().get();
      }
    }
  }

  private int transactionCoordinator() throws Exception {
    try (var admin = Admin.create(servers)) {
      var id = admin.listTransactions().all().get().iterator().next().transactionalId();
      return admin.describeTransactions(List.of(id)).description(id).get().coordinatorId();
    }
  }

  private KafkaStreams start() {
    var builder = new StreamsBuilder();
    var store = Materialized.<String, Long, KeyValueStore<Bytes, byte[]>>as("totals");
    builder.stream("sales", Consumed.with(Serdes.String(), Serdes.Long()))
        // The new key needs a repartition topic.
        .groupBy(
            (sale, amount) -> "shop " + amount % SHOPS,
            Grouped.with(Serdes.String(), Serdes.Long()))
        // The cache would merge totals.
        .reduce(Long::sum, store.withCachingDisabled())
        .toStream()
        .to("totals", Produced.with(Serdes.String(), Serdes.Long()));
    var settings = new Properties();
    settings.putAll(servers);
    settings.put("application.id", "shops");
    settings.put("processing.guarantee", "exactly_once_v2");
    var streams = new KafkaStreams(builder.build(), settings);
    streams.setStateListener(
        (state, previous) -> Check.equal("has failed", state == KafkaStreams.State.ERROR, false));
    streams.start();
    return streams;
  }

  /** Also deletes the local state, so that the next start reads the changelog. */
  private static void stop(KafkaStreams streams) {
    streams.close(CloseOptions.groupMembershipOperation(GroupMembershipOperation.LEAVE_GROUP));
    streams.cleanUp();
  }

  /** Produces sales before, during and after an action. All of them must be acknowledged. */
  private void sellDuring(Check.Action action) throws Exception {
    var results = new ArrayList<Future<RecordMetadata>>();
    var count = new AtomicInteger();
    try (var producer =
        new KafkaProducer<>(servers, new StringSerializer(), new LongSerializer())) {
      var timer = Executors.newSingleThreadScheduledExecutor();
      Runnable sell =
          () -> {
            long amount = ++lastAmount;
            results.add(producer.send(new ProducerRecord<>("sales", "sale " + amount, amount)));
            count.incrementAndGet();
          };
      timer.scheduleWithFixedDelay(sell, 0, 5, TimeUnit.MILLISECONDS);
      Check.until("the first sales", () -> count.get() >= SALES_PER_STEP);
      action.run();
      int end = count.get() + SALES_PER_STEP;
      Check.until("the last sales", () -> count.get() >= end);
      timer.shutdown();
      Check.until("the end of the sales", timer::isTerminated);
    }
    for (var result : results) {
      result.get();
    }
  }

  /** Waits until each stored sale has a total, and returns the sorted amounts. */
  private List<Long> checkTotals() throws Exception {
    var sales = read("sales", 0).stream().map(ConsumerRecord::value).sorted().toList();
    var totals = new HashMap<String, Long>();
    var amounts = new ArrayList<Long>();
    for (var record : read("totals", sales.size())) {
      long amount = record.value() - totals.getOrDefault(record.key(), 0L);
      Check.equal("the shop of the amount " + amount, record.key(), "shop " + amount % SHOPS);
      totals.put(record.key(), record.value());
      amounts.add(amount);
    }
    amounts.sort(null);
    Check.equal("the number of totals", amounts.size(), sales.size());
    Check.equal("the amounts in the totals", amounts, sales);
    return sales;
  }

  /** Returns all committed records of a topic, as soon as it has at least this many. */
  private List<ConsumerRecord<String, Long>> read(String topic, int count) throws Exception {
    var settings = new HashMap<>(servers);
    settings.put("isolation.level", "read_committed");
    var records = new ArrayList<ConsumerRecord<String, Long>>();
    var partitions =
        IntStream.range(0, PARTITIONS).mapToObj(at -> new TopicPartition(topic, at)).toList();
    try (var consumer =
        new KafkaConsumer<>(settings, new StringDeserializer(), new LongDeserializer())) {
      consumer.assign(partitions);
      consumer.seekToBeginning(partitions);
      Check.until(
          count + " records in " + topic,
          () -> {
            consumer.poll(Duration.ofMillis(200)).forEach(records::add);
            return records.size() >= count
                && consumer.endOffsets(partitions).entrySet().stream()
                    .allMatch(end -> consumer.position(end.getKey()) >= end.getValue());
          });
    }
    return records;
  }

  private static List<Long> range(long first, long last) {
    return LongStream.rangeClosed(first, last).boxed().toList();
  }
}
