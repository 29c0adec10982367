import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.KafkaListenerEndpointRegistry;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.kafka.support.KafkaHeaders;
import org.springframework.messaging.handler.annotation.Header;

/** Spring Boot with Spring Kafka: declared topics, listeners, retries and dead letters. */
@EnableAutoConfiguration
class SpringKafka {
  private static final int PARTITIONS = 3;
  private static final int CUSTOMERS = 10;
  private static final int ORDERS = 30;

  private final Map<String, List<String>> received = new ConcurrentHashMap<>();
  private final AtomicInteger attempts = new AtomicInteger();
  private final BlockingQueue<String> deadLetters = new LinkedBlockingQueue<>();
  @Autowired private KafkaTemplate<String, String> template;

  public static void main(String[] args) {
    Check.run(
        () -> {
          try (var context = SpringApplication.run(SpringKafka.class, args);
              var admin =
                  Admin.create(context.getBean(KafkaAdmin.class).getConfigurationProperties())) {
            var listeners = context.getBean(KafkaListenerEndpointRegistry.class);
            context.getBean(SpringKafka.class).test(admin, listeners);
          }
        });
  }

  @Bean
  static KafkaAdmin.NewTopics topics() {
    return new KafkaAdmin.NewTopics(
        TopicBuilder.name("orders").partitions(PARTITIONS).build(),
        TopicBuilder.name("orders-dlt").partitions(PARTITIONS).build());
  }

  @Bean
  static DefaultErrorHandler errorHandler(KafkaTemplate<?, ?> template) {
    return new DefaultErrorHandler(new DeadLetterPublishingRecoverer(template));
  }

  @KafkaListener(id = "billing", topics = "orders")
  void bill(ConsumerRecord<String, String> order) {
    if (order.value().equals("invalid")) {
      attempts.incrementAndGet();
      throw new IllegalArgumentException("invalid order");
    }
    received.computeIfAbsent(order.key(), key -> new CopyOnWriteArrayList<>()).add(order.value());
  }

  @KafkaListener(id = "support", topics = "orders-dlt")
  void report(String order, @Header(KafkaHeaders.DLT_ORIGINAL_TOPIC) String topic) {
    deadLetters.add(order + " from " + topic);
  }

  private void test(Admin admin, KafkaListenerEndpointRegistry listeners) throws Exception {
    // A new group starts at the end of each partition, and Spring commits that position.
    awaitCommits(admin, "billing", 0);
    awaitCommits(admin, "support", 0);
    send(0, ORDERS / 2);
    template.send("orders", "customer 0", "invalid").get();
    Check.equal("the dead letter", Check.next("a dead letter", deadLetters), "invalid from orders");
    awaitCommits(admin, "billing", CUSTOMERS * ORDERS / 2 + 1);

    listeners.stop();
    send(ORDERS / 2, ORDERS);
    listeners.start();
    awaitCommits(admin, "billing", CUSTOMERS * ORDERS + 1);
    awaitCommits(admin, "support", 1);
    var orders = IntStream.range(0, ORDERS).mapToObj(order -> "order " + order).toList();
    for (int customer = 0; customer < CUSTOMERS; customer++) {
      Check.equal("the orders of " + customer, received.get("customer " + customer), orders);
    }
    Check.equal("the attempts", attempts.get(), 10);
    Check.equal("further dead letters", deadLetters.peek(), null);
  }

  private void send(int first, int end) {
    for (int order = first; order < end; order++) {
      for (int customer = 0; customer < CUSTOMERS; customer++) {
        template.send("orders", "customer " + customer, "order " + order);
      }
    }
    template.flush();
  }

  private static void awaitCommits(Admin admin, String group, long records) throws Exception {
    Check.until(
        group + " to commit " + records + " records",
        () -> {
          var offsets = admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
          return offsets.size() == PARTITIONS
              && offsets.values().stream().mapToLong(OffsetAndMetadata::offset).sum() == records;
        });
  }
}
