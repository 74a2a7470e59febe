// SPDX-License-Identifier: Apache-2.0
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.LockSupport;

/**
 * The stock remoting, gRPC and JMS clients in one JVM. Each argument is `send PROTOCOL KIND TOPIC` or `consume PROTOCOL
 * KIND TOPIC GROUP`. It prints events as history.ts defines them. A line of input stops the senders.
 */
public class Clients {
    static final int KEY_COUNT = 4;
    static final String USER = System.getProperty("user"), PASSWORD = System.getProperty("password");
    static final long PACE_MS = Long.getLong("paceMs"), LONG_TIMER_MS = Long.getLong("longTimerMs");
    static final long RETRY_MS = 250, RECALLED_DELAY_MS = 10_000;
    /** A recall that is confirmed later than this before the message is due may have come too late. */
    static final long RECALL_MARGIN_MS = 2000;
    static final Set<String> refused = ConcurrentHashMap.newKeySet();
    static volatile boolean isStopping;

    enum Outcome { STORED, CANCELLED, UNKNOWN }

    interface Attempt extends Callable<Outcome> {}

    interface Step {
        void run() throws Exception;
    }

    /** `count` messages, which are sent again as they are until an attempt ends without an exception. */
    record Sending(int count, long dueMs, Attempt attempt) {
        Sending(Attempt attempt) {
            this(1, 0, attempt);
        }
    }

    interface Sender {
        Sending prepare(int id) throws Exception;
    }

    interface Protocol {
        Sender sender(String kind, String topic) throws Exception;

        /** Returns once the subscription exists. */
        void consume(String kind, String topic, String group) throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            if (thread.getName().equals("main")) System.exit(1);
        });
        var protocols = Map.of("remoting", new Remoting(), "grpc", new Grpc(), "jms", new Jms());
        List<Thread> senders = new ArrayList<>();
        for (String argument : arguments) {
            String[] words = argument.split(" ");
            Protocol protocol = protocols.get(words[1]);
            // On a busy machine, a cold JVM exceeds its own timeouts.
            if (words[0].equals("consume")) {
                insist(words[4], () -> {
                    protocol.consume(words[2], words[3], words[4]);
                    return null;
                });
            } else {
                Sender sender = insist(words[3], () -> protocol.sender(words[2], words[3]));
                senders.add(new Thread(() -> send(words[3], sender)));
            }
        }
        senders.forEach(Thread::start);
        System.out.println("ready");
        Scanner input = new Scanner(System.in);
        if (input.hasNextLine()) input.nextLine();
        isStopping = true;
        for (Thread sender : senders) sender.join();
        System.out.println("stopped");
        while (input.hasNextLine()) input.nextLine();
        System.exit(0);
    }

    static void send(String topic, Sender sender) {
        for (int id = 1; !isStopping;) {
            Sending sending;
            try {
                sending = sender.prepare(id);
            } catch (Exception error) {
                throw new IllegalStateException(error);
            }
            String due = sending.dueMs == 0 ? "" : ",\"dueMs\":" + sending.dueMs;
            for (int one = id; one < id + sending.count; one++) note("send", "topic", topic, ",\"id\":" + one + due);
            Outcome outcome = insist(topic, sending.attempt);
            for (int end = id + sending.count; id < end; id++) {
                if (outcome != Outcome.UNKNOWN) note(outcome.name().toLowerCase(), "topic", topic, ",\"id\":" + id);
            }
            pause(PACE_MS * sending.count);
        }
    }

    static <T> T insist(String client, Callable<T> attempt) {
        while (true) {
            try {
                return attempt.call();
            } catch (Exception error) {
                failed(client, error);
                pause(RETRY_MS);
            }
        }
    }

    /** Runs a consumer's step again and again, in a thread of its own. */
    static void forever(String group, Step step) {
        new Thread(() -> insist(group, () -> {
            while (true) step.run();
        })).start();
    }

    /** Every fifth message is sent twice, as by an application that missed the answer. */
    static Attempt sometimesTwice(int id, Attempt attempt) {
        return () -> {
            if (id % 5 == 0) attempt.call();
            return attempt.call();
        };
    }

    interface TimedSend {
        /** Returns the handle for a recall. */
        String send() throws Exception;
    }

    interface Recall {
        void recall(String handle) throws Exception;
    }

    static boolean isRecalled(int id) {
        return id % 7 == 0;
    }

    static long dueMsOf(int id) {
        long delayMs = isRecalled(id) ? RECALLED_DELAY_MS : id % 10 == 1 ? LONG_TIMER_MS : id % 10 * 500;
        return System.currentTimeMillis() + delayMs;
    }

    /** A message that is to be recalled gets one attempt, because a recall names one send. */
    static Sending timed(String topic, int id, long dueMs, TimedSend timed, Recall recall) {
        return new Sending(1, dueMs, () -> {
            if (!isRecalled(id)) {
                timed.send();
                return Outcome.STORED;
            }
            try {
                recall.recall(timed.send());
                return System.currentTimeMillis() < dueMs - RECALL_MARGIN_MS ? Outcome.CANCELLED : Outcome.UNKNOWN;
            } catch (Exception error) {
                failed(topic, error);
                return Outcome.UNKNOWN;
            }
        });
    }

    static boolean commits(int id) {
        return id % 3 != 0;
    }

    static boolean waitsForCheck(int id) {
        return id % 4 == 0;
    }

    /** Whether a consumer fails this time. It does so once for some messages, which must then be retried. */
    static boolean refuses(String group, int id) {
        return id % 25 == 0 && refused.add(group + " " + id);
    }

    /** A body is an id, and perhaps a space and more. */
    static int idOf(String body) {
        return Integer.parseInt(body.split(" ", 2)[0]);
    }

    static void got(String group, int id) {
        note("got", "group", group, ",\"id\":" + id);
    }

    static void acked(String group, int id) {
        note("acked", "group", group, ",\"id\":" + id);
    }

    static void failed(String client, Exception error) {
        String text = (error + " " + error.getCause()).replaceAll("[^ !#-\\[\\]-~]", " ");
        note("failed", "client", client, ",\"error\":\"" + text.substring(0, Math.min(400, text.length())) + "\"");
    }

    static void note(String type, String key, String name, String more) {
        System.out.println("{\"atMs\":" + System.currentTimeMillis() + ",\"type\":\"" + type + "\",\"" + key + "\":\""
            + name + "\"" + more + "}");
    }

    static void pause(long ms) {
        LockSupport.parkNanos(ms * 1_000_000);
    }
}
