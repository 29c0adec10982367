import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Objects;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;

/** Assertions, and the dialogue with java.py. */
final class Check {
  /** Only ends a test that hangs, so it is far above the usual durations. */
  private static final long TIMEOUT_S = 180;

  private static final BufferedReader INPUT =
      new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));

  interface Action {
    void run() throws Exception;
  }

  private Check() {}

  /** Runs a test and exits, which the threads of a client would prevent after a failure. */
  static void run(Action test) {
    Thread.setDefaultUncaughtExceptionHandler(
        (thread, error) -> {
          error.printStackTrace();
          Runtime.getRuntime().halt(1);
        });
    try {
      test.run();
    } catch (Exception error) {
      throw new AssertionError(error);
    }
    System.exit(0);
  }

  static void equal(String what, Object found, Object expected) {
    if (!Objects.equals(found, expected)) {
      throw new AssertionError(what + ": expected " + expected + ", found " + found);
    }
  }

  /** Asserts that an action throws an exception of this type, or one that it has caused. */
  static void fails(Class<? extends Exception> type, Action action) {
    try {
      action.run();
    } catch (Exception error) {
      for (Throwable cause = error; cause != null; cause = cause.getCause()) {
        if (type.isInstance(cause)) {
          return;
        }
      }
      throw new AssertionError("expected " + type.getSimpleName(), error);
    }
    throw new AssertionError("expected " + type.getSimpleName() + ", but the call succeeded");
  }

  static void until(String what, Callable<Boolean> condition) throws Exception {
    long start = System.nanoTime();
    while (!condition.call()) {
      if (System.nanoTime() - start > TimeUnit.SECONDS.toNanos(TIMEOUT_S)) {
        throw new AssertionError("waited " + TIMEOUT_S + " s for " + what);
      }
      Thread.sleep(50);
    }
  }

  static <T> T next(String what, BlockingQueue<T> queue) throws Exception {
    until(what, () -> !queue.isEmpty());
    return queue.remove();
  }

  /** Asks the harness to act on the cluster, and returns when it has done so. */
  static void request(String action) throws IOException {
    System.out.println("request " + action);
    equal("the response to " + action, INPUT.readLine(), "done");
  }
}
