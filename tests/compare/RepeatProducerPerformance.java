import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.kafka.tools.ProducerPerformance;

/** Runs Kafka's tool once for each line of arguments, in one JVM that stays warm. */
final class RepeatProducerPerformance {
  public static void main(String[] unused) throws Exception {
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      if (!line.isEmpty()) {
        ProducerPerformance.main(line.split(" "));
      }
      System.out.println("done");
    }
  }
}
