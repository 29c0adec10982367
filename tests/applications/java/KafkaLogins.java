import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.GroupAuthorizationException;
import org.apache.kafka.common.errors.SaslAuthenticationException;
import org.apache.kafka.common.errors.SslAuthenticationException;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.apache.kafka.common.security.plain.PlainLoginModule;
import org.apache.kafka.common.security.scram.ScramLoginModule;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Kafka's Java client with TLS and SASL. The user may use the topic and the group "hers". */
record KafkaLogins(String addresses, String authority, String password) {
  public static void main(String[] args) {
    Check.run(new KafkaLogins(args[0], args[1], args[2])::test);
  }

  private void test() throws Exception {
    for (var mechanism : List.of("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")) {
      var login = settings(mechanism, password);
      send(login, "hers", mechanism);
      // The group resumes after the record of the previous mechanism.
      Check.equal("the records", read(login, "hers"), List.of(mechanism));
      var wrong = settings(mechanism, "wrong");
      Check.fails(SaslAuthenticationException.class, () -> send(wrong, "hers", "refused"));
    }
    var login = settings("SCRAM-SHA-512", password);
    Check.fails(TopicAuthorizationException.class, () -> send(login, "others", "refused"));
    Check.fails(GroupAuthorizationException.class, () -> read(login, "others"));
    login.keySet().removeIf(name -> name.startsWith("ssl.truststore."));
    Check.fails(SslAuthenticationException.class, () -> send(login, "hers", "refused"));
  }

  private Map<String, Object> settings(String mechanism, String secret) {
    var module = mechanism.equals("PLAIN") ? PlainLoginModule.class : ScramLoginModule.class;
    var login = "%s required username=\"ann\" password=\"%s\";".formatted(module.getName(), secret);
    var settings = new HashMap<String, Object>();
    settings.put("bootstrap.servers", addresses);
    settings.put("security.protocol", "SASL_SSL");
    settings.put("sasl.mechanism", mechanism);
    settings.put("sasl.jaas.config", login);
    settings.put("ssl.truststore.type", "PEM");
    settings.put("ssl.truststore.location", authority);
    return settings;
  }

  private static void send(Map<String, Object> login, String topic, String value) throws Exception {
    try (var producer =
        new KafkaProducer<>(login, new StringSerializer(), new StringSerializer())) {
      producer.send(new ProducerRecord<>(topic, value)).get();
    }
  }

  private static List<String> read(Map<String, Object> login, String group) throws Exception {
    var settings = new HashMap<>(login);
    settings.put("group.id", group);
    settings.put("auto.offset.reset", "earliest");
    var values = new ArrayList<String>();
    try (var consumer =
        new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of("hers"));
      Check.until(
          "a record",
          () -> {
            consumer.poll(Duration.ofMillis(200)).forEach(record -> values.add(record.value()));
            return !values.isEmpty();
          });
    }
    return values;
  }
}
