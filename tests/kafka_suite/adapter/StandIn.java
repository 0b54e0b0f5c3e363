package andiron;

import static net.bytebuddy.matcher.ElementMatchers.isDeclaredBy;
import static net.bytebuddy.matcher.ElementMatchers.not;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.util.Map;
import java.util.concurrent.Callable;
import net.bytebuddy.ByteBuddy;
import net.bytebuddy.description.modifier.Visibility;
import net.bytebuddy.dynamic.scaffold.TypeValidation;
import net.bytebuddy.dynamic.scaffold.subclass.ConstructorStrategy;
import net.bytebuddy.implementation.InvocationHandlerAdapter;
import org.objenesis.ObjenesisHelper;

/** Objects of the classes and interfaces of Kafka's server, of which only some methods work. */
public final class StandIn {
    public interface Answer {
        Object to(Object[] arguments) throws Exception;
    }

    private static final ClassValue<Class<?>> SUBCLASSES = new ClassValue<>() {
        @Override
        protected Class<?> computeValue(Class<?> type) {
            return new ByteBuddy().with(TypeValidation.DISABLED).subclass(type, ConstructorStrategy.Default.NO_CONSTRUCTORS)
                .defineField("handler", InvocationHandler.class, Visibility.PUBLIC)
                .method(not(isDeclaredBy(Object.class))).intercept(InvocationHandlerAdapter.toField("handler"))
                .make().load(StandIn.class.getClassLoader()).getLoaded();
        }
    };

    public static UnsupportedOperationException looksIntoTheJvm(String what) {
        return new UnsupportedOperationException("looks into the JVM: " + what);
    }

    /** The answers are by the name of their method. */
    public static <T> T of(Class<T> type, Map<String, Answer> answers) {
        return handledBy(type, (self, method, arguments) -> answer(answers, method).to(arguments));
    }

    /** Passes each call to the object that is current at that time. */
    static <T> T forwarding(Class<T> type, Callable<T> current) {
        return handledBy(type, (self, method, arguments) -> {
            try {
                return method.invoke(current.call(), arguments);
            } catch (InvocationTargetException wrapped) {
                throw wrapped.getCause();
            }
        });
    }

    private static Answer answer(Map<String, Answer> answers, Method method) {
        // Scala asks for the default of an argument with a method of its own.
        if (method.getName().contains("$default$") && method.getReturnType() == boolean.class) return arguments -> false;
        if (method.getName().equals("toString")) return arguments -> method.getDeclaringClass().getSimpleName();
        return answers.getOrDefault(method.getName(), arguments -> {
            throw looksIntoTheJvm(method.getDeclaringClass().getSimpleName() + "." + method.getName());
        });
    }

    private static <T> T handledBy(Class<T> type, InvocationHandler handler) {
        Object standIn = ObjenesisHelper.newInstance(SUBCLASSES.get(type));
        try {
            standIn.getClass().getField("handler").set(standIn, handler);
        } catch (ReflectiveOperationException error) {
            throw new IllegalStateException(error);
        }
        return type.cast(standIn);
    }
}
