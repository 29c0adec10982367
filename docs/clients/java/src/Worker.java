import static java.util.concurrent.TimeUnit.MILLISECONDS;

import io.grpc.StatusRuntimeException;
import java.util.UUID;
import java.util.concurrent.*;
import kontiki.v1.QueueGrpc;
import kontiki.v1.QueueOuterClass.*;

/**
 * Runs the jobs of a queue, however long they take. A job can run again after a crash.
 *
 * <p>Arguments: ADDRESSES QUEUE
 */
public final class Worker {
  static final int LEASE_MS = 15_000;
  static final int RENEWAL_MS = 3_000;

  /** Takes a second for each dot in the job, and prints it. */
  static Void work(String job) throws InterruptedException {
    if (job.equals("fail")) throw new IllegalArgumentException("the job asked to fail");
    Thread.sleep(1_000 * job.chars().filter(it -> it == '.').count());
    System.out.println(job);
    return null;
  }

  public static void main(String[] args) throws Exception {
    var queues = QueueGrpc.newBlockingStub(Connect.channel(args[0]));
    var queue = args[1];
    while (true) {
      // A retry with the same attempt id returns the message of a lost response.
      var attempt = ReceiveAttemptRequest.newBuilder().setAttemptId(UUID.randomUUID().toString());
      attempt.getReceiveBuilder().setQueue(queue).setLeaseMs(LEASE_MS).setWaitMs(5_000);
      var received = Connect.retry(queues, stub -> stub.receiveAttempt(attempt.build()));
      for (var message : received.getMessagesList()) {
        var job = ForkJoinPool.commonPool().submit(() -> work(message.getBody().toStringUtf8()));
        var receipt = message.getReceipt();
        var extend = ExtendRequest.newBuilder().setQueue(queue).addReceipts(receipt);
        while (true) {
          // The results need no check: a message that is not settled is delivered again.
          try {
            job.get(RENEWAL_MS, MILLISECONDS);
            var done = AcknowledgeRequest.newBuilder().setQueue(queue).addReceipts(receipt);
            Connect.retry(queues, stub -> stub.acknowledge(done.setEvenIfEnded(true).build()));
            break;
          } catch (ExecutionException error) {
            System.err.println("job failed: " + error.getCause());
            var release = ReleaseRequest.newBuilder().setQueue(queue).addReceipts(receipt);
            Connect.retry(queues, stub -> stub.release(release.setFailed(true).build()));
            break;
          } catch (TimeoutException stillRunning) {
            extend(queues, extend.setLeaseMs(LEASE_MS).build());
          }
        }
      }
    }
  }

  static void extend(QueueGrpc.QueueBlockingStub queues, ExtendRequest request) {
    try {
      var result = queues.withDeadlineAfter(RENEWAL_MS, MILLISECONDS).extend(request).getResults(0);
      if (result.hasError()) System.err.println("lease not extended: " + result.getError());
    } catch (StatusRuntimeException error) {
      System.err.println("lease not extended: " + error);
    }
  }
}
