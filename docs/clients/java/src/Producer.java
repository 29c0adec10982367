import static com.google.protobuf.ByteString.copyFromUtf8;

import java.util.Scanner;
import java.util.UUID;
import kontiki.v1.TransactionsGrpc;
import kontiki.v1.TransactionsOuterClass.CommitUnitRequest;

/**
 * Stores each input line in a topic, exactly once. The first word of a line is its key.
 *
 * <p>Arguments: ADDRESSES TOPIC
 */
public final class Producer {
  public static void main(String[] args) throws Exception {
    var transactions = TransactionsGrpc.newBlockingStub(Connect.channel(args[0]));
    var lines = new Scanner(System.in, "UTF-8");
    while (lines.hasNextLine()) {
      var line = lines.nextLine();
      var request = CommitUnitRequest.newBuilder();
      var unit = request.getUnitBuilder();
      // One record per call keeps this simple; larger batches are much faster.
      unit.addWritesBuilder()
          .getProduceBuilder()
          .setTopic(args[1])
          .getRecordsByKeyBuilder()
          .addRecordsBuilder()
          .setKey(copyFromUtf8(line.split(" ", 2)[0]))
          .setValue(copyFromUtf8(line));
      // Retries have the same key, so only one of them takes effect.
      unit.getKeyBuilder().setName(UUID.randomUUID().toString()).setRetentionMs(3_600_000);
      Connect.retry(transactions, stub -> stub.commit(request.build()));
      System.out.println("stored " + line);
    }
  }
}
