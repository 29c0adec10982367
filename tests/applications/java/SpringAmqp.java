import java.util.List;
import java.util.Locale;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.springframework.amqp.AmqpRejectAndDontRequeueException;
import org.springframework.amqp.core.AmqpAdmin;
import org.springframework.amqp.core.BindingBuilder;
import org.springframework.amqp.core.Declarables;
import org.springframework.amqp.core.QueueBuilder;
import org.springframework.amqp.core.TopicExchange;
import org.springframework.amqp.rabbit.annotation.Exchange;
import org.springframework.amqp.rabbit.annotation.Queue;
import org.springframework.amqp.rabbit.annotation.QueueBinding;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.rabbit.listener.RabbitListenerEndpointRegistry;
import org.springframework.amqp.support.AmqpHeaders;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.messaging.handler.annotation.Header;

/** Spring Boot with Spring AMQP: declarations, routing, redelivery, dead letters and replies. */
@EnableAutoConfiguration
class SpringAmqp {
  /** More than the default prefetch limit. */
  private static final int ORDERS = 300;

  private final BlockingQueue<String> billed = new LinkedBlockingQueue<>();
  private final BlockingQueue<String> notices = new LinkedBlockingQueue<>();
  @Autowired private RabbitTemplate template;
  @Autowired private AmqpAdmin admin;

  public static void main(String[] args) {
    Check.run(
        () -> {
          try (var context = SpringApplication.run(SpringAmqp.class, args)) {
            var listeners = context.getBean(RabbitListenerEndpointRegistry.class);
            context.getBean(SpringAmqp.class).test(listeners);
          }
        });
  }

  @Bean
  static Declarables topology() {
    var shop = new TopicExchange("shop");
    var orders =
        QueueBuilder.durable("orders").deadLetterExchange("").deadLetterRoutingKey("dead").build();
    var binding = BindingBuilder.bind(orders).to(shop).with("order.*");
    return new Declarables(shop, orders, binding, QueueBuilder.durable("dead").quorum().build());
  }

  @RabbitListener(queues = "orders")
  void bill(String order, @Header(AmqpHeaders.REDELIVERED) boolean isRedelivered) {
    if (order.equals("invalid")) {
      throw new AmqpRejectAndDontRequeueException("invalid order");
    }
    if (order.equals("retried") && !isRedelivered) {
      throw new IllegalStateException("the first attempt fails");
    }
    billed.add(order);
  }

  /** The queue is anonymous: exclusive and auto-delete. */
  @RabbitListener(
      bindings =
          @QueueBinding(
              value = @Queue,
              exchange = @Exchange(name = "shop", type = "topic"),
              key = "notice.#"))
  void notice(String notice) {
    notices.add(notice);
  }

  @RabbitListener(queuesToDeclare = @Queue("capitals"))
  String capitalize(String request) {
    return request.toUpperCase(Locale.ROOT);
  }

  private void test(RabbitListenerEndpointRegistry listeners) throws Exception {
    template.convertAndSend("shop", "unbound", "dropped");
    template.convertAndSend("shop", "notice.hours.changed", "open");
    Check.equal("the notice", Check.next("a notice", notices), "open");
    // One channel, because only that keeps the order.
    template.invoke(
        channel -> {
          for (int order = 0; order < ORDERS; order++) {
            channel.convertAndSend("shop", "order.placed", "order " + order);
          }
          return null;
        });
    for (int order = 0; order < ORDERS; order++) {
      Check.equal("the order", Check.next("an order", billed), "order " + order);
    }
    template.convertAndSend("shop", "order.placed", "retried");
    Check.equal("the order", Check.next("a redelivery", billed), "retried");

    template.convertAndSend("shop", "order.placed", "invalid");
    Check.until("a dead letter", () -> admin.getQueueInfo("dead").getMessageCount() == 1);
    var dead = template.receive("dead");
    Check.equal("the dead letter", template.getMessageConverter().fromMessage(dead), "invalid");
    var death = dead.getMessageProperties().getXDeathHeader().get(0);
    var found = List.of(death.get("queue"), death.get("reason"), death.get("count"));
    Check.equal("x-death", found, List.of("orders", "rejected", 1L));

    Check.equal("the reply", template.convertSendAndReceive("capitals", "quiet"), "QUIET");

    // Unacknowledged messages would return to their queues.
    listeners.stop();
    for (var queue : List.of("orders", "dead", "capitals")) {
      Check.equal("a message in " + queue, template.receive(queue), null);
    }
    Check.equal("further orders", billed.peek(), null);
    Check.equal("further notices", notices.peek(), null);
  }
}
