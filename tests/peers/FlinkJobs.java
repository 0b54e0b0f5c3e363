import java.io.*;
import java.nio.charset.StandardCharsets;
import org.apache.flink.configuration.*;
import org.apache.flink.runtime.minicluster.*;
import org.apache.flink.table.api.TableEnvironment;

/**
 * Runs SQL jobs on a session cluster of Apache Flink in this process. The arguments are its settings, each KEY=VALUE.
 * A line of input is a job: statements separated by semicolons. A line of output says that it has ended; a failure ends the process.
 */
public class FlinkJobs {
    public static void main(String[] arguments) {
        try {
            serve(arguments);
            System.exit(0);
        } catch (Throwable error) {
            // The cluster's threads would keep the process alive.
            error.printStackTrace();
            System.exit(1);
        }
    }

    static void serve(String[] arguments) throws Exception {
        Configuration settings = new Configuration();
        for (String argument : arguments) {
            String[] setting = argument.split("=", 2);
            settings.setString(setting[0], setting[1]);
        }

        int slots = settings.get(CoreOptions.DEFAULT_PARALLELISM);
        MiniCluster cluster = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(settings).setNumSlotsPerTaskManager(slots).build());
        cluster.start();
        settings.set(DeploymentOptions.TARGET, "remote").set(RestOptions.PORT, cluster.getRestAddress().get().getPort());

        BufferedReader jobs = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String job; (job = jobs.readLine()) != null; ) {
            TableEnvironment session = TableEnvironment.create(settings);
            for (String statement : job.split(";")) {
                session.executeSql(statement).await();
            }
            System.out.println("ended");
        }
    }
}
