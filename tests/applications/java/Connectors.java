import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/** Kafka Connect plugins that copy the lines of a file to a topic, and back to a file. */
final class Connectors {
  private Connectors() {}

  public static final class Source extends SourceConnector {
    private Map<String, String> settings;

    @Override
    public void start(Map<String, String> settings) {
      this.settings = settings;
    }

    @Override
    public Class<? extends Task> taskClass() {
      return Reader.class;
    }

    @Override
    public List<Map<String, String>> taskConfigs(int count) {
      return List.of(settings);
    }

    @Override
    public ConfigDef config() {
      return new ConfigDef();
    }

    @Override
    public String version() {
      return "1";
    }

    @Override
    public void stop() {}
  }

  public static final class Reader extends SourceTask {
    private static final Map<String, String> PARTITION = Map.of("file", "only");

    private Map<String, String> settings;
    private int count;

    @Override
    public void start(Map<String, String> settings) {
      this.settings = settings;
      var offset = context.offsetStorageReader().offset(PARTITION);
      count = offset == null ? 0 : ((Number) offset.get("lines")).intValue();
    }

    @Override
    public List<SourceRecord> poll() throws InterruptedException {
      Thread.sleep(100);
      var records = new ArrayList<SourceRecord>();
      try {
        var lines = Files.readAllLines(Path.of(settings.get("file")));
        for (var line : lines.subList(count, lines.size())) {
          var offset = Map.of("lines", ++count);
          var topic = settings.get("topic");
          records.add(new SourceRecord(PARTITION, offset, topic, Schema.STRING_SCHEMA, line));
        }
      } catch (IOException error) {
        throw new UncheckedIOException(error);
      }
      return records;
    }

    @Override
    public String version() {
      return "1";
    }

    @Override
    public void stop() {}
  }

  public static final class Sink extends SinkConnector {
    private Map<String, String> settings;

    @Override
    public void start(Map<String, String> settings) {
      this.settings = settings;
    }

    @Override
    public Class<? extends Task> taskClass() {
      return Writer.class;
    }

    @Override
    public List<Map<String, String>> taskConfigs(int count) {
      return List.of(settings);
    }

    @Override
    public ConfigDef config() {
      return new ConfigDef();
    }

    @Override
    public String version() {
      return "1";
    }

    @Override
    public void stop() {}
  }

  public static final class Writer extends SinkTask {
    private Path file;

    @Override
    public void start(Map<String, String> settings) {
      file = Path.of(settings.get("file"));
    }

    @Override
    public void put(Collection<SinkRecord> records) {
      var lines = records.stream().map(record -> (String) record.value()).toList();
      try {
        Files.write(file, lines, StandardOpenOption.APPEND);
      } catch (IOException error) {
        throw new UncheckedIOException(error);
      }
    }

    @Override
    public String version() {
      return "1";
    }

    @Override
    public void stop() {}
  }
}
