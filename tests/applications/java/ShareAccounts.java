import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.ProducerRecord;

/**
 * Accounts for every record that share consumers process while the cluster changes. The arguments
 * are the addresses, the file in which java.py lists the failed records, and the changes.
 */
final class ShareAccounts {
  private static final String NAME = "jobs";
  private static final int PARTITIONS = 3;
  private static final int MEMBERS = 4;

  /** The number of records that each partition must have accepted between two changes. */
  private static final int PROGRESS = 100;

  /** `polled` and `committed` are values of `clock`. */
  private record Delivery(
      int count, AcknowledgeType outcome, boolean isConfirmed, long polled, long committed) {
    boolean is(AcknowledgeType type) {
      return isConfirmed && outcome == type;
    }
  }

  private final ShareClients clients;
  private final AtomicLong clock = new AtomicLong();
  private final Set<Integer> produced = ConcurrentHashMap.newKeySet();
  private final Map<Integer, List<Delivery>> deliveries = new TreeMap<>();
  private final AtomicIntegerArray accepted = new AtomicIntegerArray(PARTITIONS);
  private volatile boolean isProducing = true;
  private volatile boolean isConsuming = true;

  private ShareAccounts(String addresses) {
    clients = new ShareClients(addresses);
  }

  public static void main(String[] args) {
    var changes = List.of(args).subList(2, args.length);
    Check.run(() -> new ShareAccounts(args[0]).test(Path.of(args[1]), changes));
  }

  private void test(Path failedFile, List<String> changes) throws Exception {
    // The records that were leased through a killed node return when their locks end.
    clients.create(NAME, PARTITIONS, ShareClients.EARLIEST, "share.record.lock.duration.ms=5000");
    var producer = start(this::produce);
    var members = new ArrayList<Thread>();
    while (members.size() < MEMBERS) {
      members.add(start(this::consume));
    }
    awaitProgress("the start");
    for (var change : changes) {
      Check.request(change);
      awaitProgress(change);
    }
    isProducing = false;
    producer.join();
    for (int partition = 0; partition < PARTITIONS; partition++) {
      int at = partition;
      Check.until("no lag in partition " + at, () -> clients.position(NAME, at).lag() == 0);
    }
    isConsuming = false;
    for (var member : members) {
      member.join();
    }
    Check.request("failed");
    account(Files.readAllLines(failedFile).stream().map(Integer::valueOf).toList());
  }

  private static Thread start(Check.Action action) {
    var thread =
        new Thread(
            () -> {
              try {
                action.run();
              } catch (Exception error) {
                throw new AssertionError(error);
              }
            });
    thread.start();
    return thread;
  }

  private void awaitProgress(String after) throws Exception {
    for (int partition = 0; partition < PARTITIONS; partition++) {
      accepted.set(partition, 0);
    }
    for (int partition = 0; partition < PARTITIONS; partition++) {
      int at = partition;
      Check.until("partition " + at + " after " + after, () -> accepted.get(at) >= PROGRESS);
    }
  }

  private void produce() throws Exception {
    try (var producer = clients.producer()) {
      for (int next = 0; isProducing; next++) {
        int id = next;
        producer.send(
            new ProducerRecord<>(NAME, id % PARTITIONS, "" + id, "job " + id),
            (written, error) -> {
              if (error == null) {
                produced.add(id);
              }
            });
        Thread.sleep(3);
      }
    }
  }

  private static int id(ConsumerRecord<String, String> record) {
    return Integer.parseInt(record.key());
  }

  private static AcknowledgeType outcome(ConsumerRecord<String, String> record) {
    return switch (id(record) % 50) {
      case 0 -> REJECT;
      case 1 -> RELEASE;
      case 2, 3, 4 -> record.deliveryCount().orElseThrow() == 1 ? RELEASE : ACCEPT;
      default -> ACCEPT;
    };
  }

  private void consume() throws Exception {
    try (var member = clients.joinExplicitly(NAME)) {
      while (isConsuming) {
        var records = member.poll(ShareClients.POLL);
        long polled = clock.incrementAndGet();
        if (records.isEmpty()) {
          continue;
        }
        // Processing takes time, so that a change finds members that hold records.
        Thread.sleep(20);
        records.forEach(record -> member.acknowledge(record, outcome(record)));
        var confirmed = new HashSet<Integer>();
        for (var result : member.commitSync().entrySet()) {
          if (result.getValue().isEmpty()) {
            confirmed.add(result.getKey().partition());
          }
        }
        long committed = clock.incrementAndGet();
        for (var record : records) {
          Check.equal("the value", record.value(), "job " + id(record));
          int count = record.deliveryCount().orElseThrow();
          boolean isConfirmed = confirmed.contains(record.partition());
          note(record, new Delivery(count, outcome(record), isConfirmed, polled, committed));
        }
      }
    }
  }

  private synchronized void note(ConsumerRecord<String, String> record, Delivery delivery) {
    deliveries.computeIfAbsent(id(record), id -> new ArrayList<>()).add(delivery);
    if (delivery.is(ACCEPT)) {
      accepted.incrementAndGet(record.partition());
    }
  }

  private void account(List<Integer> failed) {
    var totals = new TreeMap<String, Integer>();
    produced.forEach(id -> deliveries.putIfAbsent(id, List.of()));
    deliveries.forEach(
        (id, history) -> {
          var subject = "record " + id + " with " + history;
          Check.equal(
              subject + " came again after its acknowledgement", isRepeated(history), false);
          totals.merge(fate(subject, history, Collections.frequency(failed, id)), 1, Integer::sum);
        });
    System.out.println("produced " + produced.size() + ": " + totals);
  }

  private static boolean isRepeated(List<Delivery> history) {
    var ends = history.stream().filter(it -> it.is(ACCEPT) || it.is(REJECT)).toList();
    if (ends.size() != 1) {
      return ends.size() > 1;
    }
    // An earlier delivery, whose lock has ended, may still have been in another member's buffer.
    var end = ends.get(0);
    return history.stream()
        .anyMatch(it -> it.count > end.count || it.count == end.count && it.polled > end.committed);
  }

  private static String fate(String subject, List<Delivery> history, int failedCopies) {
    var failures = "the failed copies of " + subject;
    if (history.stream().anyMatch(it -> it.is(ACCEPT))) {
      Check.equal(failures, failedCopies, 0);
      return "accepted";
    }
    // An acknowledgement can take effect although its member gets an error.
    var last = history.stream().max(Comparator.comparingInt(Delivery::count));
    if (failedCopies == 0 && last.filter(it -> it.outcome == ACCEPT).isPresent()) {
      return "accepted without confirmation";
    }
    Check.equal(failures, failedCopies, 1);
    return "failed";
  }
}
