import java.io.PrintStream;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.List;
import kafka.server.QuorumTestHarness;
import org.junit.platform.commons.support.HierarchyTraversalMode;
import org.junit.platform.commons.support.ReflectionSupport;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * `list FILE CLASS...` writes a line for each test of these classes that needs a cluster. `run FILE CLASS METHOD...` writes one for each
 * cluster that a test has run on: the test, a tab, and its error with tabs for line ends, or nothing.
 */
public class RunTests {
    private static final List<String> OF_THE_TEST_KIT = List.of("ClusterTest", "ClusterTests", "ClusterTemplate");
    private static final List<String> OF_JUNIT = List.of("Test", "ParameterizedTest");

    public static void main(String[] arguments) throws Exception {
        List<String> names = Arrays.asList(arguments).subList(2, arguments.length);
        try (PrintStream out = new PrintStream(arguments[1])) {
            if (arguments[0].equals("list")) {
                for (String name : names) tests(load(name)).forEach(test -> out.println(name + "." + test.getName()));
            } else {
                run(load(names.get(0)), names.subList(1, names.size()), out);
            }
        }
        // A test that has failed may have left threads.
        System.exit(0);
    }

    private static Class<?> load(String name) throws ClassNotFoundException {
        return Class.forName(name, false, RunTests.class.getClassLoader());
    }

    private static List<Method> tests(Class<?> type) {
        if (Modifier.isAbstract(type.getModifiers())) return List.of();
        List<String> annotations = QuorumTestHarness.class.isAssignableFrom(type) ? OF_JUNIT : OF_THE_TEST_KIT;
        return ReflectionSupport.findMethods(type, method -> Arrays.stream(method.getAnnotations())
            .anyMatch(annotation -> annotations.contains(annotation.annotationType().getSimpleName())), HierarchyTraversalMode.TOP_DOWN);
    }

    private static void run(Class<?> type, List<String> methods, PrintStream out) {
        var selectors = tests(type).stream().filter(test -> methods.contains(test.getName()))
            .map(test -> DiscoverySelectors.selectMethod(type, test)).toList();
        var request = LauncherDiscoveryRequestBuilder.request().selectors(selectors)
            .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
            .configurationParameter("junit.jupiter.execution.timeout.default", "5 m").build();
        LauncherFactory.create().execute(request, new TestExecutionListener() {
            @Override
            public void executionStarted(TestIdentifier test) {
                if (test.getSource().orElse(null) instanceof MethodSource source) System.setProperty("andiron.test", source.getMethodName());
            }

            @Override
            public void executionSkipped(TestIdentifier test, String reason) {
                report(test, "skipped: " + reason);
            }

            @Override
            public void executionFinished(TestIdentifier test, TestExecutionResult result) {
                if (test.isTest() || result.getThrowable().isPresent()) {
                    StringWriter error = new StringWriter();
                    result.getThrowable().ifPresent(thrown -> thrown.printStackTrace(new PrintWriter(error)));
                    report(test, error.toString());
                }
            }

            private void report(TestIdentifier test, String error) {
                if (test.getSource().orElse(null) instanceof MethodSource source) {
                    out.println(type.getName() + "." + source.getMethodName() + "\t" + error.replace("\t", "  ").replace('\n', '\t'));
                } else {
                    System.out.println(error);
                }
            }
        });
    }
}
