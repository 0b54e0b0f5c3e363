package andiron;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.channels.ServerSocketChannel;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.stream.Collectors;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.Endpoint;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.ServerSocketFactory;
import scala.jdk.javaapi.CollectionConverters;

/** The settings that a test gives a node, with chosen ports in the place of port 0. */
public final class NodeSettings {
    private static final String BUILDER = "principal.builder.class";
    private static final String NODES = "NODES";

    public final KafkaConfig config;
    private final List<ServerSocketChannel> reserved = new ArrayList<>();
    final int httpPort = reserve(ServerSocketFactory.INSTANCE, "HTTP", 0);
    private final CompletableFuture<Map<Integer, InetSocketAddress>> voters;
    private final List<Endpoint> listeners;
    private final Map<String, Integer> ports = new LinkedHashMap<>();
    private final Map<String, LoginProxy> proxies = new HashMap<>();
    private boolean hasBuiltUsers;

    public NodeSettings(KafkaConfig config, CompletableFuture<Map<Integer, InetSocketAddress>> voters, ServerSocketFactory sockets) throws Exception {
        this.config = config;
        this.voters = voters;
        listeners = CollectionConverters.asJava(config.listeners());
        for (Endpoint endpoint : listeners) ports.put(endpoint.listener(), reserve(sockets, endpoint.listener(), endpoint.port()));
        replacePrincipalBuilder();
    }

    /** Kafka's test kit has bound some ports already, and has told them to the other nodes. */
    private int reserve(ServerSocketFactory sockets, String listener, int port) throws IOException {
        ServerSocketChannel channel = sockets.openServerSocket(listener, new InetSocketAddress("localhost", port), 1, -1);
        reserved.add(channel);
        return channel.socket().getLocalPort();
    }

    void releasePorts() throws IOException {
        for (ServerSocketChannel channel : reserved) channel.close();
    }

    /**
     * Some tests have a Java class that names the user of each plaintext connection. A broker's listeners then get SASL, and a proxy that
     * logs in as that user. The nodes are anonymous super users on listeners of their own.
     */
    private void replacePrincipalBuilder() throws Exception {
        Class<?> type = config.getClass(BUILDER);
        if (type == DefaultKafkaPrincipalBuilder.class || listeners.stream().anyMatch(one -> one.securityProtocol() != SecurityProtocol.PLAINTEXT)) return;

        KafkaPrincipalBuilder builder = (KafkaPrincipalBuilder) Utils.newInstance(type);
        Function<String, KafkaPrincipal> user = listener -> builder.build(new PlaintextAuthenticationContext(InetAddress.getLoopbackAddress(), listener));
        hasBuiltUsers = ports.keySet().stream().map(user).allMatch(one -> one.getPrincipalType().equals(KafkaPrincipal.USER_TYPE));
        if (!hasBuiltUsers || !isBroker()) return;

        for (Endpoint endpoint : advertised()) {
            proxies.put(endpoint.listener(), new LoginProxy(() -> user.apply(endpoint.listener()).getName(), ports.get(endpoint.listener())));
        }
        ports.put(NODES, reserve(ServerSocketFactory.INSTANCE, NODES, 0));
    }

    boolean isBroker() {
        return config.getList("process.roles").contains("broker");
    }

    /** The port to which a test connects. */
    public int port(String listener) {
        return proxies.containsKey(listener) ? proxies.get(listener).port() : ports.get(listener);
    }

    public int firstPort() {
        return port(listeners.get(0).listener());
    }

    Properties properties() {
        Properties settings = new Properties();
        config.originals().forEach((key, value) -> {
            if (value != null) settings.put(key, text(value));
        });
        settings.put("listeners", join(ports.keySet(), name -> address(name, ports.get(name))));
        if (isBroker()) settings.put("advertised.listeners", join(advertised(), one -> address(one.listener(), port(one.listener()))));
        if (!config.quorumConfig().voters().isEmpty()) {
            settings.put("controller.quorum.voters", join(voters.join().entrySet(), voter -> voter.getKey() + "@localhost:" + voter.getValue().getPort()));
        }
        // Such a controller has only been formatted for its metadata.
        if (!isBroker()) settings.putIfAbsent("log.dirs", config.metadataLogDir());
        // Kafka then keeps no share state, and Andiron needs its topic even with a single broker.
        if ("".equals(settings.get("group.share.persister.class.name"))) {
            List.of("num.partitions", "replication.factor", "min.isr").forEach(key -> settings.putIfAbsent("share.coordinator.state.topic." + key, "1"));
        }
        settings.put("andiron.http.listeners", "http://localhost:" + httpPort);
        settings.put("spark.connect.grpc.binding.port", "");
        settings.put("schema.registry.listeners", "");
        if (hasBuiltUsers) addLogins(settings);
        return settings;
    }

    private List<Endpoint> advertised() {
        return CollectionConverters.asJava(config.effectiveAdvertisedBrokerListeners());
    }

    private void addLogins(Properties settings) {
        settings.remove(BUILDER);
        settings.merge("super.users", KafkaPrincipal.ANONYMOUS.toString(), (given, anonymous) -> given + ";" + anonymous);
        if (!isBroker()) return;

        settings.remove("security.inter.broker.protocol");
        settings.put("inter.broker.listener.name", NODES);
        settings.put("advertised.listeners", settings.get("advertised.listeners") + "," + address(NODES, port(NODES)));
        List<String> protocols = new ArrayList<>(List.of(NODES + ":PLAINTEXT", config.controllerListenerNames().get(0) + ":PLAINTEXT"));
        for (String listener : proxies.keySet()) {
            ListenerName name = new ListenerName(listener);
            protocols.add(listener + ":SASL_PLAINTEXT");
            settings.put(name.configPrefix() + "sasl.enabled.mechanisms", LoginProxy.MECHANISM);
            settings.put(name.saslMechanismConfigPrefix(LoginProxy.MECHANISM) + "sasl.jaas.config", LoginProxy.JAAS_CONFIG);
        }
        settings.put("listener.security.protocol.map", String.join(",", protocols));
    }

    private static String address(String listener, int port) {
        return listener + "://localhost:" + port;
    }

    private static String text(Object value) {
        if (value instanceof Password password) return password.value();
        if (value instanceof Class<?> type) return type.getName();
        if (value instanceof Collection<?> items) return join(items, NodeSettings::text);
        return value.toString();
    }

    private static <T> String join(Collection<T> items, Function<T, String> text) {
        return items.stream().map(text).collect(Collectors.joining(","));
    }
}
