import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The Java client of tests/availability, whose programs.py describes the output. The arguments are
 * a topic, the milliseconds between records, and settings as NAME=VALUE.
 */
record NumberedRecords(String topic, Properties settings) {
  public static void main(String[] args) throws Exception {
    var settings = new Properties();
    for (var setting : List.of(args).subList(2, args.length)) {
      var parts = setting.split("=", 2);
      settings.put(parts[0], parts[1]);
    }
    var records = new NumberedRecords(args[0], settings);
    new Thread(records::read).start();
    records.write(Long.parseLong(args[1]));
  }

  private void write(long intervalMs) throws Exception {
    var text = new StringSerializer();
    try (var producer = new KafkaProducer<>(settings, text, text)) {
      for (int next = 0; System.in.available() == 0; next++) {
        var number = Integer.toString(next);
        report("sent", number);
        producer.send(
            new ProducerRecord<>(topic, number),
            (position, error) -> {
              if (error == null) {
                report("acknowledged", number);
              } else {
                report("error", error);
              }
            });
        Thread.sleep(intervalMs);
      }
    }
    report("finished", "");
  }

  private void read() {
    var text = new StringDeserializer();
    try (var consumer = new KafkaConsumer<>(settings, text, text)) {
      consumer.subscribe(List.of(topic));
      while (true) {
        try {
          consumer.poll(Duration.ofSeconds(1)).forEach(it -> report("received", it.value()));
        } catch (KafkaException error) {
          report("error", error);
        }
      }
    }
  }

  private static void report(String event, Object detail) {
    System.out.println("@ " + System.nanoTime() / 1e9 + " " + event + " " + detail);
  }
}
