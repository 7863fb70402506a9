import java.lang.invoke.MethodType;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.util.stream.IntStream;
import org.mockito.MockMakers;
import org.mockito.Mockito;
import org.mockito.stubbing.Answer;

/**
 * Lets an object of ours stand in for one of Kafka's inner objects. A call goes to the public method with the same name and fitting
 * parameters. If there is none, the test does not apply.
 */
final class StandIn {
    private StandIn() {
    }

    static <T> T of(Class<T> type, Object ours) {
        return answering(type, call -> call(type, ours, call.getMethod().getName(), call.getRawArguments()));
    }

    static <T> T answering(Class<T> type, Answer<?> answer) {
        return Mockito.mock(type, Mockito.withSettings().mockMaker(MockMakers.SUBCLASS).stubOnly().defaultAnswer(answer));
    }

    static Object call(Class<?> type, Object ours, String name, Object[] arguments) throws Throwable {
        for (Method method : ours.getClass().getMethods()) {
            if (method.getName().equals(name) && takes(method, arguments)) {
                return invoke(ours, method, arguments);
            }
        }
        throw new NotApplicable("the inner object " + type.getSimpleName() + "." + name);
    }

    static Object invoke(Object target, Method method, Object[] arguments) throws Throwable {
        try {
            return method.invoke(target, arguments);
        } catch (InvocationTargetException thrown) {
            throw thrown.getCause();
        }
    }

    private static boolean takes(Method method, Object[] arguments) {
        Class<?>[] boxed = MethodType.methodType(void.class, method.getParameterTypes()).wrap().parameterArray();
        return boxed.length == arguments.length
            && IntStream.range(0, boxed.length).allMatch(at -> arguments[at] == null || boxed[at].isInstance(arguments[at]));
    }
}
