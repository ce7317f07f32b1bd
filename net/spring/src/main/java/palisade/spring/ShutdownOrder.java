package palisade.spring;

import java.util.List;
import java.util.concurrent.Executor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.scheduling.TaskScheduler;

/** An executor can wait for its tasks while it is destroyed. Their locks must last until then. */
final class ShutdownOrder {
    private ShutdownOrder() { }

    static void destroyAfterExecutors(ConfigurableListableBeanFactory beans, String name) {
        for (var type : List.of(Executor.class, TaskScheduler.class)) {
            for (String executor : beans.getBeanNamesForType(type, false, false)) {
                beans.registerDependentBean(name, executor);
            }
        }
    }
}
