package palisade.spring;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import org.springframework.util.ClassUtils;

/**
 * Adds Spring Integration 7's DistributedLock interface to a lock, because code for the JDBC registry expects that
 * type. Version 6 lacks the interface, so no class in this jar can declare it.
 */
final class DistributedLocks {
    private static final String NAME = "org.springframework.integration.support.locks.DistributedLock";
    private static final ClassLoader LOADER = PalisadeLock.class.getClassLoader();
    /** A proxy dispatches a shared method through the first interface, and PalisadeLock has all the methods. */
    private static final Class<?>[] INTERFACES = ClassUtils.isPresent(NAME, LOADER)
            ? new Class<?>[] {PalisadeLock.class, ClassUtils.resolveClassName(NAME, LOADER)} : null;

    private DistributedLocks() { }

    static PalisadeLock adapt(PalisadeLock lock) {
        return INTERFACES == null ? lock : (PalisadeLock) Proxy.newProxyInstance(LOADER, INTERFACES, new Calls(lock));
    }

    private record Calls(PalisadeLock lock) implements InvocationHandler {
        @Override
        public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
            if (method.getName().equals("equals")) {
                return proxy.getClass().isInstance(arguments[0]) && equals(Proxy.getInvocationHandler(arguments[0]));
            }
            try {
                return method.invoke(lock, arguments);
            } catch (InvocationTargetException e) {
                throw e.getCause();
            }
        }
    }
}
