import com.github.dockerjava.api.command.InspectContainerResponse;
import com.github.dockerjava.api.model.ContainerConfig;
import java.util.HashMap;
import java.util.Map;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.images.builder.Transferable;
import org.testcontainers.shaded.com.fasterxml.jackson.databind.ObjectMapper;
import org.testcontainers.utility.DockerImageName;

/** Prints as JSON what Testcontainers for Java would ask of a container engine. Arguments: the kind of container, and the mapped port. */
public class StartJava {
    static final Map<String, Object> plan = new HashMap<>();
    static int mappedPort;

    static Integer map(int port) {
        plan.put("port", port);
        return mappedPort;
    }

    static void copy(Transferable file, String path) {
        plan.put("path", path);
        plan.put("script", new String(file.getBytes()));
    }

    /** Overrides the methods that call an engine. */
    static GenericContainer<?> container(String kind) {
        String name = "andiron:7.0.0";
        var image = DockerImageName.parse(name).asCompatibleSubstituteFor(kind.equals("apache") ? "apache/kafka" : "confluentinc/cp-kafka");
        return switch (kind) {
            case "apache" -> new org.testcontainers.kafka.KafkaContainer(image) {
                public String getHost() { return "localhost"; }
                public Integer getMappedPort(int port) { return map(port); }
                public void copyFileToContainer(Transferable file, String path) { copy(file, path); }
            };
            case "confluent" -> new org.testcontainers.kafka.ConfluentKafkaContainer(image) {
                public String getHost() { return "localhost"; }
                public Integer getMappedPort(int port) { return map(port); }
                public void copyFileToContainer(Transferable file, String path) { copy(file, path); }
            };
            default -> new org.testcontainers.containers.KafkaContainer(image) {
                public String getHost() { return "localhost"; }
                public Integer getMappedPort(int port) { return map(port); }
                public String getDockerImageName() { return name; }
                public void copyFileToContainer(Transferable file, String path) { copy(file, path); }
            };
        };
    }

    static java.lang.reflect.Method method(String name, Class<?>... parameters) throws Exception {
        var method = GenericContainer.class.getDeclaredMethod(name, parameters);
        method.setAccessible(true);
        return method;
    }

    public static void main(String[] arguments) throws Exception {
        mappedPort = Integer.parseInt(arguments[1]);
        var container = container(arguments[0]);
        if (arguments[0].equals("kraft")) {
            ((org.testcontainers.containers.KafkaContainer) container).withKraft();
        }

        method("configure").invoke(container);
        method("containerIsStarting", InspectContainerResponse.class).invoke(container, new InspectContainerResponse() {
            public ContainerConfig getConfig() { return new ContainerConfig().withHostName("kafka"); }
        });

        var definition = method("getContainerDef").invoke(container);
        var entrypoint = Class.forName("org.testcontainers.containers.ContainerDef").getDeclaredField("entrypoint");
        var waiting = method("getWaitStrategy").invoke(container);
        var pattern = waiting.getClass().getDeclaredField("regEx");
        entrypoint.setAccessible(true);
        pattern.setAccessible(true);

        plan.put("entrypoint", entrypoint.get(definition));
        plan.put("ready", pattern.get(waiting));
        plan.put("environment", container.getEnvMap());
        plan.put("command", container.getCommandParts());
        plan.put("aliases", container.getNetworkAliases());
        System.out.println(new ObjectMapper().writeValueAsString(plan));
    }
}
