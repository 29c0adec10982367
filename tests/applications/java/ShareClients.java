import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.GroupIdNotFoundException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The clients of the tests of share groups. Each group reads the topic that has its name. */
final class ShareClients {
  static final Duration POLL = Duration.ofMillis(200);
  static final String EARLIEST = "share.auto.offset.reset=earliest";

  /** A group's start offset and lag in one partition. */
  record Position(long start, long lag) {}

  private final String addresses;
  private final Admin admin;

  ShareClients(String addresses) {
    this.addresses = addresses;
    admin = Admin.create(settings());
  }

  /** Creates a topic, and gives its group configs of the form NAME=VALUE. */
  void create(String name, int partitions, String... configs) throws Exception {
    admin.createTopics(List.of(new NewTopic(name, partitions, (short) -1))).all().get();
    var changes = new ArrayList<AlterConfigOp>();
    for (var config : configs) {
      var parts = config.split("=");
      changes.add(new AlterConfigOp(new ConfigEntry(parts[0], parts[1]), AlterConfigOp.OpType.SET));
    }
    if (!changes.isEmpty()) {
      var group = new ConfigResource(ConfigResource.Type.GROUP, name);
      admin.incrementalAlterConfigs(Map.of(group, changes)).all().get();
    }
  }

  KafkaProducer<String, String> producer(String... options) {
    return new KafkaProducer<>(settings(options), new StringSerializer(), new StringSerializer());
  }

  KafkaShareConsumer<String, String> join(String name, String... options) {
    var settings = settings(options);
    settings.put("group.id", name);
    var member =
        new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    member.subscribe(List.of(name));
    return member;
  }

  KafkaShareConsumer<String, String> joinExplicitly(String name) {
    return join(name, "share.acknowledgement.mode=explicit");
  }

  /** Returns null while the group has no position in the partition. */
  Position position(String name, int partition) throws Exception {
    var listed = admin.listShareGroupOffsets(Map.of(name, new ListShareGroupOffsetsSpec()));
    try {
      var found =
          listed.partitionsToOffsetInfo(name).get().get(new TopicPartition(name, partition));
      return found == null ? null : new Position(found.startOffset(), found.lag().orElse(-1L));
    } catch (ExecutionException error) {
      if (error.getCause() instanceof GroupIdNotFoundException) {
        return null;
      }
      throw error;
    }
  }

  private Map<String, Object> settings(String... options) {
    var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", addresses));
    for (var option : options) {
      var parts = option.split("=");
      settings.put(parts[0], parts[1]);
    }
    return settings;
  }
}
