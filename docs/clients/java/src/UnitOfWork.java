import com.google.protobuf.ByteString;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import java.util.Locale;
import java.util.UUID;
import kontiki.v1.QueueGrpc;
import kontiki.v1.QueueOuterClass.ReceiveAttemptRequest;
import kontiki.v1.QueueOuterClass.Settlement.Acknowledged;
import kontiki.v1.TransactionsGrpc;
import kontiki.v1.TransactionsOuterClass.CommitUnitRequest;

/**
 * Moves each message of a queue to another one, in upper case. A unit of work sends the output and
 * acknowledges the input together, so no crash or retry loses or repeats an output.
 *
 * <p>Arguments: ADDRESSES INPUT OUTPUT
 */
public final class UnitOfWork {
  public static void main(String[] args) throws Exception {
    var channel = Connect.channel(args[0]);
    var queues = QueueGrpc.newBlockingStub(channel);
    var transactions = TransactionsGrpc.newBlockingStub(channel);
    while (true) {
      // A retry with the same attempt id returns the message of a lost response.
      var attempt = ReceiveAttemptRequest.newBuilder().setAttemptId(UUID.randomUUID().toString());
      attempt.getReceiveBuilder().setQueue(args[1]).setWaitMs(5_000);
      var received = Connect.retry(queues, stub -> stub.receiveAttempt(attempt.build()));
      for (var message : received.getMessagesList()) {
        var result = message.getBody().toStringUtf8().toUpperCase(Locale.ROOT);
        var request = CommitUnitRequest.newBuilder();
        var send = request.getUnitBuilder().addWritesBuilder().getSendBuilder().setQueue(args[2]);
        send.addMessagesBuilder().setBody(ByteString.copyFromUtf8(result));
        // A lease can be settled only once, so the receipt is the unit's id.
        var settle = request.getUnitBuilder().addWritesBuilder().getSettleBuilder();
        var settlement = settle.setQueue(args[1]).addSettlementsBuilder();
        settlement.setReceipt(message.getReceipt()).setAcknowledge(Acknowledged.newBuilder());
        try {
          Connect.retry(transactions, stub -> stub.commit(request.build()));
        } catch (StatusRuntimeException error) {
          // The lease has ended: an earlier attempt has committed, or the message is redelivered.
          if (error.getStatus().getCode() != Status.Code.FAILED_PRECONDITION) throw error;
          System.err.println("not committed: " + error.getMessage());
        }
      }
    }
  }
}
