import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RENEW;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ShareConsumer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.InvalidRecordStateException;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.internals.RecordHeader;

/** Kafka's share consumer. Each part has its own group, and a topic with one partition. */
record ShareConsumers(ShareClients clients, Producer<String, String> producer) {
  private static final String EARLIEST = ShareClients.EARLIEST;

  /** Outlasts the test, so that only a member's action can cause another delivery. */
  private static final String LONG_LOCK = "share.record.lock.duration.ms=3600000";

  private static final List<Header> HEADERS =
      List.of(
          new RecordHeader("twice", new byte[] {2}),
          new RecordHeader("binary", new byte[] {0, -1, -128}),
          new RecordHeader("twice", new byte[] {1}),
          new RecordHeader("empty", new byte[0]),
          new RecordHeader("null", null));

  public static void main(String[] args) {
    var clients = new ShareClients(args[0]);
    Check.run(new ShareConsumers(clients, clients.producer())::test);
  }

  private void test() throws Exception {
    defaults();
    contents();
    outcomesAndRedrive();
    closing();
    lockTimeout();
    renewal();
    startByDuration();
    transactions();
  }

  /** A group starts after the newest record, and a poll accepts the records of the last one. */
  private void defaults() throws Exception {
    clients.create("defaults", 1);
    send("defaults", "before");
    try (var member = clients.join("defaults")) {
      awaitStart(member, "defaults", 1);
      send("defaults", "a", "b", "c");
      var records = receive(member, 3);
      Check.equal("the records", values(records), List.of("a", "b", "c"));
      Check.equal("the first offset", records.get(0).offset(), 1L);
      Check.equal("the delivery count", deliveries(records.get(0)), 1);
      Check.equal("the lock", member.acquisitionLockTimeoutMs(), Optional.of(30_000));
      awaitStart(member, "defaults", 4);
    }
    send("defaults", "later");
    awaitPosition("defaults", 4, 1);
    try (var member = clients.join("defaults")) {
      Check.equal("the next member's records", values(receive(member, 1)), List.of("later"));
      Check.equal("the commit's failure", commit(member), null);
    }
    awaitPosition("defaults", 5, 0);
  }

  private void contents() throws Exception {
    clients.create("contents", 1, EARLIEST, LONG_LOCK);
    long now = System.currentTimeMillis();
    List<ProducerRecord<String, String>> sent =
        List.of(
            new ProducerRecord<>("contents", 0, now, "ключ", "value", HEADERS),
            new ProducerRecord<>("contents", 0, now - 60_000, null, "no key"),
            new ProducerRecord<>("contents", 0, now + 60_000, "no value", null, HEADERS),
            new ProducerRecord<>("contents", 0, 0L, "", ""),
            new ProducerRecord<>("contents", 0, now, null, (String) null),
            new ProducerRecord<>("contents", 0, now, "large", "x".repeat(500_000)));
    var expected = new ArrayList<List<?>>();
    try (var compressing = clients.producer("compression.type=gzip")) {
      for (var each : List.of(producer, compressing)) {
        for (var record : sent) {
          expected.add(fields(each.send(record).get().offset(), record));
        }
      }
    }
    try (var member = clients.join("contents")) {
      var records = receive(member, expected.size());
      for (int at = 0; at < records.size(); at++) {
        Check.equal("record " + at, fields(records.get(at)), expected.get(at));
      }
    }
  }

  private void outcomesAndRedrive() throws Exception {
    clients.create("outcomes", 1, EARLIEST, LONG_LOCK, "share.delivery.count.limit=3");
    var plans =
        new TreeMap<>(
            Map.of(
                "accepted", List.of(ACCEPT),
                "exhausted", List.of(RELEASE, RELEASE, RELEASE),
                "rejected", List.of(REJECT),
                "released", List.of(RELEASE, ACCEPT)));
    var sent = new TreeMap<String, List<?>>();
    long sentMs = System.currentTimeMillis() - 60_000;
    for (var key : plans.keySet()) {
      var value = key.equals("rejected") ? null : key;
      var record = new ProducerRecord<>("outcomes", 0, sentMs, key, value, HEADERS);
      sent.put(key, fields(producer.send(record).get().offset(), record));
    }
    try (var member = clients.joinExplicitly("outcomes")) {
      follow(member, plans, sent);
      awaitStart(member, "outcomes", 4);
      Check.request("redrive");
      // A redriven record has all of its deliveries again.
      var again = Map.of("exhausted", List.of(RELEASE, ACCEPT), "rejected", List.of(ACCEPT));
      follow(member, again, sent);
      awaitStart(member, "outcomes", 4);
    }
  }

  /** Expects one delivery for each outcome in the plan of a key, and acknowledges it that way. */
  private static void follow(
      ShareConsumer<String, String> member,
      Map<String, List<AcknowledgeType>> plans,
      Map<String, List<?>> sent)
      throws Exception {
    var expected = new TreeMap<String, Integer>();
    plans.forEach((key, plan) -> expected.put(key, plan.size()));
    var counts = new TreeMap<String, Integer>();
    while (!counts.equals(expected)) {
      for (var record : next(member)) {
        var key = record.key();
        int count = counts.merge(key, 1, Integer::sum);
        Check.equal(
            "a delivery of " + key + " is due", count <= expected.getOrDefault(key, 0), true);
        Check.equal("the delivery count of " + key, deliveries(record), count);
        Check.equal("the record " + key, fields(record), sent.get(key));
        member.acknowledge(record, plans.get(key).get(count - 1));
      }
      Check.equal("the commit's failure", commit(member), null);
    }
  }

  /** A member that closes releases the records that it has not acknowledged. */
  private void closing() throws Exception {
    clients.create("closing", 1, EARLIEST, LONG_LOCK);
    send("closing", "held");
    for (int count = 1; count <= 2; count++) {
      try (var member = clients.joinExplicitly("closing")) {
        Check.equal("the delivery count", deliveries(receive(member, 1).get(0)), count);
      }
    }
  }

  private void lockTimeout() throws Exception {
    // On a slow machine, further locks can end before a member sees the record.
    clients.create(
        "timeout",
        1,
        EARLIEST,
        "share.record.lock.duration.ms=2000",
        "share.delivery.count.limit=1000");
    send("timeout", "slow");
    try (var slow = clients.joinExplicitly("timeout");
        var other = clients.joinExplicitly("timeout")) {
      var held = receive(slow, 1).get(0);
      var taken = receive(other, 1).get(0);
      Check.equal("the record", fields(taken), fields(held));
      Check.equal("the delivery count has grown", deliveries(taken) > deliveries(held), true);
      slow.acknowledge(held, ACCEPT);
      Check.fails(
          InvalidRecordStateException.class,
          () -> {
            if (commit(slow) instanceof InvalidRecordStateException refusal) {
              throw refusal;
            }
          });
      awaitPosition("timeout", 0, 1);
    }
  }

  /** A slow machine can miss a renewal, so longer locks follow a failure. */
  private void renewal() throws Exception {
    for (int lockMs : List.of(2_000, 8_000, 32_000)) {
      if (holdsForTwoLocks("renewal-" + lockMs, lockMs)) {
        return;
      }
    }
    throw new AssertionError("renewals do not keep a lock");
  }

  private boolean holdsForTwoLocks(String name, int lockMs) throws Exception {
    clients.create(name, 1, EARLIEST, "share.record.lock.duration.ms=" + lockMs);
    send(name, "renewed");
    try (var member = clients.joinExplicitly(name)) {
      for (int renewals = 8; renewals >= 0; renewals--) {
        // A poll returns a renewed record again.
        var record = receive(member, 1).get(0);
        member.acknowledge(record, renewals > 0 ? RENEW : ACCEPT);
        if (commit(member) != null || deliveries(record) > 1) {
          return false;
        }
        Thread.sleep(lockMs / 4);
      }
      awaitStart(member, name, 1);
    }
    return true;
  }

  private void startByDuration() throws Exception {
    clients.create("duration", 1, "share.auto.offset.reset=by_duration:PT2H", LONG_LOCK);
    for (int hours : List.of(4, 3, 1, 0)) {
      long time = System.currentTimeMillis() - TimeUnit.HOURS.toMillis(hours);
      producer.send(new ProducerRecord<>("duration", 0, time, null, hours + " h")).get();
    }
    try (var member = clients.join("duration")) {
      Check.equal("the records", values(receive(member, 2)), List.of("1 h", "0 h"));
      awaitStart(member, "duration", 4);
    }
  }

  private void transactions() throws Exception {
    clients.create("committed", 1, EARLIEST, LONG_LOCK, "share.isolation.level=read_committed");
    clients.create("uncommitted", 1, EARLIEST, LONG_LOCK);
    try (var writer = clients.producer("transactional.id=w", "transaction.timeout.ms=900000");
        var committed = clients.join("committed");
        var uncommitted = clients.join("uncommitted")) {
      writer.initTransactions();
      for (var value : List.of("aborted", "committed", "open")) {
        writer.beginTransaction();
        for (var topic : List.of("committed", "uncommitted")) {
          writer.send(new ProducerRecord<>(topic, value)).get();
        }
        if (value.equals("aborted")) {
          writer.abortTransaction();
        } else if (value.equals("committed")) {
          writer.commitTransaction();
        }
      }
      send("committed", "behind");
      var all = List.of("aborted", "committed", "open");
      Check.equal("the uncommitted records", values(receive(uncommitted, 3)), all);
      Check.equal("the committed records", values(receive(committed, 1)), List.of("committed"));
      writer.abortTransaction();
      Check.equal("the records after the abort", values(receive(committed, 1)), List.of("behind"));
      awaitNoLag(committed, "committed");
    }
  }

  private void send(String topic, String... values) throws Exception {
    for (var value : values) {
      producer.send(new ProducerRecord<>(topic, value)).get();
    }
  }

  private void awaitPosition(String name, long start, long lag) throws Exception {
    var expected = new ShareClients.Position(start, lag);
    Check.until(expected + " of " + name, () -> expected.equals(clients.position(name, 0)));
  }

  /** Polls until no record is waiting. None may arrive. */
  private void awaitNoLag(ShareConsumer<String, String> member, String name) throws Exception {
    Check.until(
        "no lag of " + name,
        () -> {
          Check.equal("further records of " + name, values(poll(member)), List.of());
          var position = clients.position(name, 0);
          return position != null && position.lag() == 0;
        });
  }

  private void awaitStart(ShareConsumer<String, String> member, String name, long start)
      throws Exception {
    awaitNoLag(member, name);
    awaitPosition(name, start, 0);
  }

  /** Returns exactly this many records, by ascending offset. */
  private static List<ConsumerRecord<String, String>> receive(
      ShareConsumer<String, String> member, int count) throws Exception {
    var records = new ArrayList<ConsumerRecord<String, String>>();
    while (records.size() < count) {
      records.addAll(next(member));
    }
    Check.equal("the number of records in " + member.subscription(), records.size(), count);
    records.sort(Comparator.comparingLong(ConsumerRecord::offset));
    return records;
  }

  /** Returns the first result of a poll that has records. */
  private static List<ConsumerRecord<String, String>> next(ShareConsumer<String, String> member)
      throws Exception {
    var records = new ArrayList<ConsumerRecord<String, String>>();
    Check.until("a record in " + member.subscription(), () -> records.addAll(poll(member)));
    return records;
  }

  private static List<ConsumerRecord<String, String>> poll(ShareConsumer<String, String> member) {
    var records = new ArrayList<ConsumerRecord<String, String>>();
    member.poll(ShareClients.POLL).forEach(records::add);
    return records;
  }

  /** Returns the failure of the acknowledgements, or null. */
  private static KafkaException commit(ShareConsumer<String, String> member) {
    var results = member.commitSync();
    Check.equal("the number of committed partitions", results.size(), 1);
    return results.values().iterator().next().orElse(null);
  }

  private static int deliveries(ConsumerRecord<String, String> record) {
    return record.deliveryCount().orElseThrow();
  }

  private static List<String> values(List<ConsumerRecord<String, String>> records) {
    return records.stream().map(ConsumerRecord::value).toList();
  }

  private static List<?> fields(ConsumerRecord<String, String> it) {
    var headers = List.of(it.headers().toArray());
    return Arrays.asList(it.offset(), it.timestamp(), it.key(), it.value(), headers);
  }

  private static List<?> fields(long offset, ProducerRecord<String, String> it) {
    var headers = List.of(it.headers().toArray());
    return Arrays.asList(offset, it.timestamp(), it.key(), it.value(), headers);
  }
}
