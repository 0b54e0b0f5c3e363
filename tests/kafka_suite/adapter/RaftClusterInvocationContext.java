package org.apache.kafka.common.test.junit;

import andiron.AndironCluster;
import java.util.List;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.Extension;
import org.junit.jupiter.api.extension.TestTemplateInvocationContext;

/** Comes before Kafka's class of this name on the class path, and gives each test a cluster of Andiron. */
public record RaftClusterInvocationContext(String test, ClusterConfig config, boolean isCombined) implements TestTemplateInvocationContext {
    @Override
    public List<Extension> getAdditionalExtensions() {
        AndironCluster cluster = new AndironCluster(test, config, isCombined);
        BeforeEachCallback start = context -> {
            if (config.isAutoStart()) cluster.start();
        };
        AfterEachCallback stop = context -> cluster.stop();
        return List.of(start, stop, new ClusterInstanceParameterResolver(cluster));
    }
}
