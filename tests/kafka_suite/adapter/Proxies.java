package andiron;

import java.lang.reflect.Proxy;
import java.util.Map;

/** Implements some methods of an interface of Kafka's server. */
final class Proxies {
    interface Answer {
        Object to(Object[] arguments) throws Exception;
    }

    static <T> T of(Class<T> type, Map<String, Answer> answers) {
        return type.cast(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, (proxy, method, arguments) ->
            switch (method.getName()) {
                case "equals" -> proxy == arguments[0];
                case "hashCode" -> System.identityHashCode(proxy);
                case "toString" -> type.getSimpleName();
                default -> answers.getOrDefault(method.getName(), ignored -> {
                    throw new UnsupportedOperationException("looks into the JVM: " + type.getSimpleName() + "." + method.getName());
                }).to(arguments);
            }));
    }
}
