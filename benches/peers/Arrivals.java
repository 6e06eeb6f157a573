import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

/** Records when bundles arrive, and prints them from another thread, as node.rs does. */
final class Arrivals {
    private record Arrival(int index, long micros) {}

    private static final Queue<Arrival> QUEUE = new ConcurrentLinkedQueue<>();

    static {
        Executors.newSingleThreadScheduledExecutor()
                .scheduleWithFixedDelay(Arrivals::print, 20, 20, TimeUnit.MILLISECONDS);
    }

    static void add(int index) {
        QUEUE.add(new Arrival(index, ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now())));
    }

    private static void print() {
        var lines = new StringBuilder();
        for (Arrival arrival; (arrival = QUEUE.poll()) != null; ) {
            lines.append("own ").append(arrival.index).append(' ').append(arrival.micros).append('\n');
        }
        System.out.print(lines);
        System.out.flush();
    }
}
