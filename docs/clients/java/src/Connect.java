import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import com.google.gson.Gson;
import com.google.gson.reflect.TypeToken;
import io.grpc.*;
import io.grpc.stub.AbstractStub;
import io.grpc.stub.MetadataUtils;
import java.io.File;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.*;
import java.util.function.Function;

/** The channel settings and the error handling that the examples share. */
final class Connect {
  /** Returns a channel to one DNS name, or to a list of addresses. */
  static Channel channel(String addresses) throws IOException {
    NameResolverRegistry.getDefaultRegistry().register(new AddressList());
    var credentials = InsecureChannelCredentials.create();
    var login = new Metadata();
    if (System.getenv("KONTIKI_TLS_CA") != null) {
      var authority = new File(System.getenv("KONTIKI_TLS_CA"));
      credentials = TlsChannelCredentials.newBuilder().trustManager(authority).build();
      if (System.getenv("KONTIKI_USER") != null) {
        var secret = System.getenv("KONTIKI_USER") + ":" + System.getenv("KONTIKI_PASSWORD");
        var key = Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
        login.put(key, "Basic " + Base64.getEncoder().encodeToString(secret.getBytes(UTF_8)));
      }
    }
    var config = Files.readString(Path.of("proto/kontiki/v1/service_config_with_ids.json"));
    var target = (addresses.contains(",") ? "list:///" : "dns:///") + addresses;
    return Grpc.newChannelBuilder(target, credentials)
        .defaultServiceConfig(new Gson().fromJson(config, new TypeToken<Map<String, ?>>() {}))
        .keepAliveTime(10, SECONDS)
        .keepAliveTimeout(5, SECONDS)
        .maxInboundMessageSize(Integer.MAX_VALUE)
        .intercept(MetadataUtils.newAttachHeadersInterceptor(login))
        .build();
  }

  /** Repeats a call through outages that outlast the channel's retries. A write needs an id. */
  static <S extends AbstractStub<S>, R> R retry(S stub, Function<S, R> call)
      throws InterruptedException {
    while (true) {
      try {
        return call.apply(stub.withDeadlineAfter(10, SECONDS));
      } catch (StatusRuntimeException error) {
        switch (error.getStatus().getCode()) {
          // The last two are how a proxy or a broken connection can end a response.
          case UNAVAILABLE, DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED, INTERNAL, UNKNOWN ->
              System.err.println("retrying: " + error.getMessage());
          default -> throw error;
        }
        Thread.sleep(1_000);
      }
    }
  }

  /** Resolves {@code list:///HOST:PORT,HOST:PORT}, for which gRPC has no resolver. */
  private static final class AddressList extends NameResolverProvider {
    @Override
    public NameResolver newNameResolver(URI target, NameResolver.Args args) {
      var nodes = new ArrayList<EquivalentAddressGroup>();
      for (var address : target.getPath().substring(1).split(",")) {
        var uri = URI.create("//" + address);
        var name =
            Attributes.newBuilder().set(EquivalentAddressGroup.ATTR_AUTHORITY_OVERRIDE, address);
        nodes.add(
            new EquivalentAddressGroup(
                new InetSocketAddress(uri.getHost(), uri.getPort()), name.build()));
      }
      return new NameResolver() {
        @Override
        public void start(Listener2 listener) {
          listener.onResult(
              ResolutionResult.newBuilder().setAddressesOrError(StatusOr.fromValue(nodes)).build());
        }

        @Override
        public String getServiceAuthority() {
          return "kontiki";
        }

        @Override
        public void shutdown() {}
      };
    }

    @Override
    public String getDefaultScheme() {
      return "list";
    }

    @Override
    protected boolean isAvailable() {
      return true;
    }

    @Override
    protected int priority() {
      return 0;
    }
  }
}
