import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Java's workers for _jobs.py, which describes the arguments and the output. */
record ShareWorkers(String addresses, String topic, int jobMs, int badEvery) {
  public static void main(String[] args) {
    Thread.setDefaultUncaughtExceptionHandler(
        (thread, error) -> {
          error.printStackTrace();
          System.exit(1);
        });
    var workers =
        new ShareWorkers(args[0], args[1], Integer.parseInt(args[3]), Integer.parseInt(args[4]));
    for (int count = Integer.parseInt(args[2]); count > 0; count--) {
      new Thread(workers::work).start();
    }
  }

  private void work() {
    var mode = badEvery > 0 ? "explicit" : "implicit";
    Map<String, Object> settings =
        Map.of(
            "bootstrap.servers", addresses, "group.id", topic, "share.acknowledgement.mode", mode);
    var bytes = new ByteArrayDeserializer();
    try (var member = new KafkaShareConsumer<>(settings, bytes, bytes)) {
      member.subscribe(List.of(topic));
      while (true) {
        var records = member.poll(Duration.ofSeconds(1));
        var jobs = new ArrayList<Integer>();
        records.forEach(it -> jobs.add(ByteBuffer.wrap(it.value()).getInt()));
        Thread.sleep((long) jobMs * jobs.size());
        boolean fails = badEvery > 0 && jobs.stream().anyMatch(it -> (it + 1) % badEvery == 0);
        if (badEvery > 0) {
          var outcome = fails ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
          records.forEach(it -> member.acknowledge(it, outcome));
        }
        if (!fails && !jobs.isEmpty()) {
          var numbers = jobs.stream().map(String::valueOf).collect(Collectors.joining(" "));
          System.out.println("done " + numbers);
        }
      }
    } catch (InterruptedException error) {
      throw new IllegalStateException(error);
    }
  }
}
