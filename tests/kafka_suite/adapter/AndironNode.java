package andiron;

import static java.util.Map.entry;
import static org.apache.kafka.server.IntegrationTestUtils.sendAndReceive;
import static org.apache.kafka.test.TestUtils.waitForCondition;

import andiron.Proxies.Answer;
import java.io.IOException;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.TimeUnit;
import kafka.network.SocketServer;
import kafka.server.KafkaBroker;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.MetadataRequest;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.common.requests.SaslAuthenticateRequest;
import org.apache.kafka.common.requests.SaslHandshakeRequest;
import org.apache.kafka.common.test.JaasUtils;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.LeaderAndIsr;
import org.apache.kafka.metadata.MetadataCache;

/** One process of Andiron. What a test reads from a broker's memory is asked for with a Metadata request. */
final class AndironNode {
    static final long WAIT_MS = 60_000;
    private static final String BINARY = System.getProperty("andiron.binary");

    final int id;
    final SocketServer sockets;
    private final Path folder;
    private final Properties settings;
    private final ListenerName listener;
    private final boolean needsLogin;
    private Process process;

    AndironNode(int id, Path folder, Properties settings, SocketServer sockets, ListenerName listener, boolean needsLogin) {
        this.id = id;
        this.folder = folder;
        this.settings = settings;
        this.sockets = sockets;
        this.listener = listener;
        this.needsLogin = needsLogin;
    }

    void format(List<String> options) throws IOException, InterruptedException {
        Files.createDirectories(folder);
        try (var file = Files.newOutputStream(folder.resolve("server.properties"))) {
            settings.store(file, null);
        }
        List<String> command = new ArrayList<>(List.of(BINARY, "kafka-storage", "format", "--config", "server.properties"));
        command.addAll(options);
        if (run(command).waitFor() != 0) throw failure();
    }

    private Process run(List<String> command) throws IOException {
        return new ProcessBuilder(command).directory(folder.toFile()).redirectErrorStream(true)
            .redirectOutput(ProcessBuilder.Redirect.appendTo(folder.resolve("andiron.log").toFile())).start();
    }

    private AssertionError failure() throws IOException {
        List<String> lines = Files.readAllLines(folder.resolve("andiron.log"));
        return new AssertionError("node " + id + " has ended: " + String.join("\n", lines.subList(Math.max(0, lines.size() - 3), lines.size())));
    }

    synchronized void launch() throws IOException {
        if (!isRunning()) process = run(List.of(BINARY, "serve", "server.properties"));
    }

    boolean isRunning() {
        return process != null && process.isAlive();
    }

    /** Waits until this broker lists these brokers. */
    void awaitBrokers(List<Integer> ids) throws InterruptedException, IOException {
        waitForCondition(() -> {
            try {
                return !isRunning() || metadata(List.of()).brokersById().keySet().containsAll(ids);
            } catch (IOException notListening) {
                return false;
            }
        }, WAIT_MS, "broker " + id + " does not list the brokers " + ids);
        if (!isRunning()) throw failure();
    }

    synchronized void shutDown() throws InterruptedException {
        if (!isRunning()) return;
        process.destroy();
        if (!process.waitFor(WAIT_MS, TimeUnit.MILLISECONDS)) throw new AssertionError("node " + id + " does not stop");
    }

    void kill() {
        if (process != null) process.destroyForcibly().onExit().join();
    }

    /** `topics` is null for all. */
    MetadataResponse metadata(List<String> topics) throws IOException {
        try (Socket socket = new Socket("localhost", sockets.boundPort(listener))) {
            socket.setSoTimeout((int) WAIT_MS);
            if (needsLogin) {
                byte[] login = ("\0" + JaasUtils.KAFKA_PLAIN_ADMIN + "\0" + JaasUtils.KAFKA_PLAIN_ADMIN_PASSWORD).getBytes();
                sendAndReceive(new SaslHandshakeRequest.Builder(new SaslHandshakeRequestData().setMechanism("PLAIN")).build(), socket);
                sendAndReceive(new SaslAuthenticateRequest.Builder(new SaslAuthenticateRequestData().setAuthBytes(login)).build(), socket);
            }
            return sendAndReceive(new MetadataRequest.Builder(topics, false).build(), socket);
        }
    }

    Optional<List<MetadataResponse.PartitionMetadata>> partitions(String topic) throws IOException {
        var found = metadata(List.of(topic)).topicMetadata().stream().filter(one -> one.error() == Errors.NONE).findFirst();
        return found.map(MetadataResponse.TopicMetadata::partitionMetadata);
    }

    KafkaBroker asBroker() {
        MetadataCache cache = Proxies.of(MetadataCache.class, Map.of(
            "getAliveBrokerNodes", arguments -> List.copyOf(metadata(List.of()).brokers()),
            "numPartitions", arguments -> partitions((String) arguments[0]).map(List::size),
            "getLeaderAndIsr", arguments -> partitions((String) arguments[0]).orElse(List.of()).stream()
                .filter(partition -> arguments[1].equals(partition.partition())).findFirst()
                .map(partition -> new LeaderAndIsr(partition.leaderId.orElse(-1), partition.inSyncReplicaIds))));
        Properties offsetsConfigs = new Properties();
        offsetsConfigs.put("cleanup.policy", "compact");
        return Proxies.of(KafkaBroker.class, Map.<String, Answer>ofEntries(
            entry("config", arguments -> new KafkaConfig(settings, false)),
            entry("socketServer", arguments -> sockets),
            entry("boundPort", arguments -> sockets.boundPort((ListenerName) arguments[0])),
            entry("metadataCache", arguments -> cache),
            entry("groupCoordinator", arguments -> Proxies.of(GroupCoordinator.class, Map.of("groupMetadataTopicConfigs", none -> offsetsConfigs))),
            entry("brokerState", arguments -> isRunning() ? BrokerState.RUNNING : BrokerState.NOT_RUNNING),
            entry("isShutdown", arguments -> !isRunning()),
            entry("awaitShutdown", arguments -> process.waitFor()),
            entry("shutdown", arguments -> {
                shutDown();
                return null;
            }),
            entry("startup", arguments -> {
                launch();
                awaitBrokers(List.of(id));
                return null;
            })));
    }
}
