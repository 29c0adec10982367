import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes three records with Kafka's Java client, and reads them in a consumer group. */
public class Purchases {
  public static void main(String[] args) throws Exception {
    String servers = args.length > 0 ? args[0] : "localhost:9092";
    var items = List.of("keyboard", "mouse", "monitor");

    Map<String, Object> settings = Map.of("bootstrap.servers", servers);
    try (var producer =
        new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
      for (var item : items) {
        // Returns when a majority of the replicas has the record on disk.
        producer.send(new ProducerRecord<>("java-purchases", "ann", item)).get();
      }
    }

    settings =
        Map.of("bootstrap.servers", servers, "group.id", "java", "auto.offset.reset", "earliest");
    try (var consumer =
        new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of("java-purchases"));
      int count = 0;
      while (count < items.size()) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          System.out.println(record.offset() + ": " + record.key() + " bought a " + record.value());
          count++;
        }
      }
      consumer.commitSync();
    }
  }
}
