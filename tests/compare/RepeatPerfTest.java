import com.rabbitmq.perf.PerfTest;
import java.io.BufferedReader;
import java.io.InputStreamReader;

/** Runs RabbitMQ's tool once for each line of arguments, in one JVM that stays warm. */
final class RepeatPerfTest {
  public static void main(String[] unused) throws Exception {
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      if (!line.isEmpty()) {
        var options = new PerfTest.PerfTestOptions().setSystemExiter(RepeatPerfTest::exitIfFailed);
        PerfTest.main(line.split(" "), options);
      }
      System.out.println("done");
    }
  }

  private static void exitIfFailed(int status) {
    if (status != 0) {
      System.exit(status);
    }
  }
}
