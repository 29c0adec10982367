import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.awscore.client.builder.AwsClientBuilder;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.protocols.jsoncore.JsonNode;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.sns.SnsClient;
import software.amazon.awssdk.services.sqs.SqsAsyncClient;
import software.amazon.awssdk.services.sqs.SqsClient;
import software.amazon.awssdk.services.sqs.model.BatchResultErrorEntry;
import software.amazon.awssdk.services.sqs.model.Message;
import software.amazon.awssdk.services.sqs.model.MessageAttributeValue;
import software.amazon.awssdk.services.sqs.model.QueueAttributeName;
import software.amazon.awssdk.services.sqs.model.QueueDoesNotExistException;
import software.amazon.awssdk.services.sqs.model.SendMessageBatchRequestEntry;

/** The AWS SDK for Java with SQS and SNS. The SDK verifies the MD5 digests of each message. */
record AwsQueues(URI endpoint, SqsClient sqs) {
  public static void main(String[] args) {
    Check.run(
        () -> {
          var endpoint = URI.create("http://" + args[0]);
          var test = new AwsQueues(endpoint, build(SqsClient.builder(), endpoint));
          test.standardQueue();
          test.fifoQueue();
          test.asynchronousClient();
          test.topicToQueues();
          test.batches();
        });
  }

  /** With a region and credentials, the SDK does not look for them on other hosts. */
  private static <B extends AwsClientBuilder<B, C>, C> C build(B builder, URI endpoint) {
    var key = StaticCredentialsProvider.create(AwsBasicCredentials.create("any", "any"));
    return builder
        .endpointOverride(endpoint)
        .region(Region.US_EAST_1)
        .credentialsProvider(key)
        .build();
  }

  private void standardQueue() throws Exception {
    Check.fails(QueueDoesNotExistException.class, () -> sqs.getQueueUrl(r -> r.queueName("jobs")));
    var url = create("jobs");
    var bytes = SdkBytes.fromByteArray(new byte[] {0, -1});
    var attributes =
        Map.of(
            "size", MessageAttributeValue.builder().dataType("Number").stringValue("7").build(),
            "raw", MessageAttributeValue.builder().dataType("Binary").binaryValue(bytes).build());
    var body = "\u00e9 <&> \ud83d\ude00";
    var sent =
        sqs.sendMessage(r -> r.queueUrl(url).messageBody(body).messageAttributes(attributes));
    var first = receive(url).get(0);
    Check.equal("the body", first.body(), body);
    Check.equal("the attributes", first.messageAttributes(), attributes);
    sqs.changeMessageVisibility(
        r -> r.queueUrl(url).receiptHandle(first.receiptHandle()).visibilityTimeout(0));
    var second = take(url, 1).get(0);
    Check.equal("the id", second.messageId(), sent.messageId());
    Check.equal("the receives", second.attributesAsStrings().get("ApproximateReceiveCount"), "2");
    Check.equal("hasMessages()", sqs.receiveMessage(r -> r.queueUrl(url)).hasMessages(), false);
  }

  private void fifoQueue() throws Exception {
    var fifo = Map.of(QueueAttributeName.FIFO_QUEUE, "true");
    var url = sqs.createQueue(r -> r.queueName("steps.fifo").attributes(fifo)).queueUrl();
    var steps = IntStream.range(0, 25).mapToObj(step -> "step-" + step).toList();
    for (var step : steps) {
      for (int attempt = 0; attempt < 2; attempt++) {
        sqs.sendMessage(
            r ->
                r.queueUrl(url).messageBody(step).messageGroupId("a").messageDeduplicationId(step));
      }
    }
    Check.equal("the steps", bodies(take(url, steps.size())), steps);
  }

  private void asynchronousClient() throws Exception {
    var url = create("buffered");
    var jobs = IntStream.range(10, 35).mapToObj(job -> "job " + job).toList();
    try (var client = build(SqsAsyncClient.builder(), endpoint);
        var batches = client.batchManager()) {
      var results =
          jobs.stream().map(job -> batches.sendMessage(r -> r.queueUrl(url).messageBody(job)));
      for (var result : results.toList()) {
        result.get();
      }
    }
    Check.equal("the jobs", bodies(take(url, jobs.size())).stream().sorted().toList(), jobs);
  }

  private void topicToQueues() throws Exception {
    var all = create("all");
    var large = create("large");
    try (var sns = build(SnsClient.builder(), endpoint)) {
      var topic = sns.createTopic(r -> r.name("sales")).topicArn();
      var filter =
          Map.of(
              "RawMessageDelivery", "true",
              "FilterPolicyScope", "MessageBody",
              "FilterPolicy", "{\"cents\": [{\"numeric\": [\">\", 100]}]}");
      sns.subscribe(r -> r.topicArn(topic).protocol("sqs").endpoint(arn(all)));
      sns.subscribe(r -> r.topicArn(topic).protocol("sqs").endpoint(arn(large)).attributes(filter));
      for (var sale : List.of("{\"cents\": 5}", "{\"cents\": 500}")) {
        var id = sns.publish(r -> r.topicArn(topic).message(sale)).messageId();
        var envelope = JsonNode.parser().parse(take(all, 1).get(0).body()).asObject();
        var fields = List.of("Type", "TopicArn", "MessageId", "Message");
        var found = fields.stream().map(name -> envelope.get(name).asString()).toList();
        Check.equal("the notification", found, List.of("Notification", topic, id, sale));
      }
    }
    Check.equal("the large sales", bodies(take(large, 1)), List.of("{\"cents\": 500}"));
  }

  private void batches() throws Exception {
    var url = create("batches");
    var mixed =
        sqs.sendMessageBatch(r -> r.queueUrl(url).entries(entry("a", "a"), entry("b", "\0")));
    var failed = mixed.failed().stream().map(BatchResultErrorEntry::id).toList();
    Check.equal("the failed entries", failed, List.of("b"));
    var good = sqs.sendMessageBatch(r -> r.queueUrl(url).entries(entry("c", "c"), entry("d", "d")));
    var stored = bodies(take(url, 3)).stream().sorted().toList();
    Check.equal("the stored entries", stored, List.of("a", "c", "d"));
    Check.equal("the successful entries", good.successful().size(), 2);
    Check.equal("hasFailed()", good.hasFailed(), false);
  }

  private static SendMessageBatchRequestEntry entry(String id, String body) {
    return SendMessageBatchRequestEntry.builder().id(id).messageBody(body).build();
  }

  private String create(String name) {
    return sqs.createQueue(r -> r.queueName(name)).queueUrl();
  }

  private String arn(String url) {
    return attribute(url, QueueAttributeName.QUEUE_ARN);
  }

  private String attribute(String url, QueueAttributeName name) {
    return sqs.getQueueAttributes(r -> r.queueUrl(url).attributeNames(name)).attributes().get(name);
  }

  private List<Message> receive(String url) {
    return sqs.receiveMessage(
            r ->
                r.queueUrl(url)
                    .waitTimeSeconds(20)
                    .maxNumberOfMessages(10)
                    .messageAttributeNames("All")
                    .messageSystemAttributeNamesWithStrings("All"))
        .messages();
  }

  /** Receives and deletes this many messages, which must leave the queue empty. */
  private List<Message> take(String url, int count) throws Exception {
    var messages = new ArrayList<Message>();
    Check.until(
        count + " messages in " + url,
        () -> {
          for (var message : receive(url)) {
            sqs.deleteMessage(r -> r.queueUrl(url).receiptHandle(message.receiptHandle()));
            messages.add(message);
          }
          return messages.size() >= count;
        });
    Check.equal("the number of messages", messages.size(), count);
    for (var name :
        List.of(
            QueueAttributeName.APPROXIMATE_NUMBER_OF_MESSAGES,
            QueueAttributeName.APPROXIMATE_NUMBER_OF_MESSAGES_NOT_VISIBLE)) {
      Check.equal(name.toString(), attribute(url, name), "0");
    }
    return messages;
  }

  private static List<String> bodies(List<Message> messages) {
    return messages.stream().map(Message::body).toList();
  }
}
