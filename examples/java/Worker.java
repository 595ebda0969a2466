import java.net.URI;
import java.net.http.*;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.regex.*;

/**
 * Handles the events of a proxy, one at a time. Start as many as you like.
 *
 * <pre>java Worker.java CHANNEL PROXY</pre>
 *
 * NODE_URLS lists the nodes, separated by commas. TOKEN is a user's token, if the cluster needs one.
 */
record Worker(List<String> nodes, String path, String name) {
    static final int LEASE_MS = 60_000; // It outlasts a failover and several attempts to renew it.
    static final int WAIT_MS = 2_000;
    static final int TIMEOUT_MS = 5_000; // A node that takes longer may hang. Keep it above WAIT_MS.
    static final int RENEW_EVERY_MS = 1_000; // After an outage, a new leader waits 5 s for a renewal.
    static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    static final Pattern STRING_OR_BRACE = Pattern.compile("\"(?:[^\"\\\\]|\\\\.)*+\":?|[{}]");

    /** Your work goes here. An event can come twice: its source and id identify it. */
    static void handle(String event) throws Exception {
        System.out.write((event + "\n").getBytes(StandardCharsets.UTF_8));
    }

    public static void main(String[] args) throws InterruptedException {
        String urls = System.getenv().getOrDefault("NODE_URLS", "");
        if (args.length != 2 || !urls.startsWith("http")) {
            exit("usage: NODE_URLS=http://HOST:7403,... java Worker.java CHANNEL PROXY");
        }
        String path = "/v1/channels/%s/proxies/%s/".formatted(args[0], args[1]);
        String name = "java-" + ProcessHandle.current().pid();
        Worker worker = new Worker(Arrays.asList(urls.split("[, ]+")), path, name);
        while (true) {
            // If an answer is lost, the repeat with the same id gets the same delivery.
            String pull = "\"id\": \"%s\", \"max\": 1, \"wait_ms\": %s, \"lease_ms\": %s";
            String answer = worker.call("pull", pull.formatted(UUID.randomUUID(), WAIT_MS, LEASE_MS));
            Optional<String> token = field(answer, "token");
            if (token.isPresent()) {
                worker.run(token.get(), field(answer, "event").orElseThrow());
            }
        }
    }

    /** Renews the lease while the job runs, and then reports how it ended. */
    void run(String token, String event) throws InterruptedException {
        FutureTask<Void> job = new FutureTask<>(() -> {
            handle(event);
            return null;
        });
        new Thread(job).start();
        AtomicBoolean unanswered = new AtomicBoolean();
        while (true) {
            try {
                job.get(RENEW_EVERY_MS, TimeUnit.MILLISECONDS);
                settle("\"ack\": [%s]".formatted(token));
                return;
            } catch (TimeoutException stillRunning) {
                renew(token, unanswered);
            } catch (ExecutionException failed) {
                failed.getCause().printStackTrace();
                String reason = "%.512s".formatted(failed.getCause()).replaceAll("\\p{Cntrl}", " ");
                String escaped = reason.replace("\\", "\\\\").replace("\"", "\\\"");
                settle("\"nack\": [%s], \"reason\": \"%s\"".formatted(token, escaped));
                return;
            }
        }
    }

    /** Does not wait for the answer, because the node may hang. Without one, the next renewal goes elsewhere. */
    void renew(String token, AtomicBoolean unanswered) {
        if (unanswered.getAndSet(true)) {
            Collections.rotate(nodes, -1);
        }
        String fields = "\"touch\": [%s], \"lease_ms\": %s".formatted(token, LEASE_MS);
        send("settle", fields).whenComplete((response, noAnswer) -> {
            if (response != null && response.statusCode() == 200) {
                unanswered.set(false);
                report(fields, response.body());
            } else {
                System.err.println("a renewal failed: " + (response == null ? noAnswer : response.body()));
            }
        });
    }

    void settle(String fields) throws InterruptedException {
        report(fields, call("settle", fields));
    }

    static void report(String fields, String answer) {
        field(answer, "error").ifPresent(error -> System.err.println(fields + " had no effect: " + error));
    }

    /** Sends a request to the node in use. */
    CompletableFuture<HttpResponse<String>> send(String route, String fields) {
        String body = "{\"consumer\": \"%s\", %s}".formatted(name, fields);
        var request = HttpRequest.newBuilder(URI.create(nodes.get(0) + path + route).normalize());
        request.POST(HttpRequest.BodyPublishers.ofString(body));
        String token = System.getenv().getOrDefault("TOKEN", "");
        if (!token.isEmpty()) {
            request.header("Authorization", "Bearer " + token);
        }
        var pending = HTTP.sendAsync(request.build(), HttpResponse.BodyHandlers.ofString());
        // A request's own timeout would not cover a node that hangs in the middle of its answer.
        CompletableFuture.delayedExecutor(TIMEOUT_MS, TimeUnit.MILLISECONDS).execute(() -> pending.cancel(true));
        return pending;
    }

    /** Repeats a request at one node after another, until one of them carries it out. */
    String call(String route, String fields) throws InterruptedException {
        while (true) {
            String problem;
            try {
                HttpResponse<String> response = send(route, fields).get();
                int status = response.statusCode();
                if (status == 200) {
                    return response.body();
                }
                problem = "status " + status + ": " + response.body();
                if (status < 500 && status != 408 && status != 429) {
                    exit(problem); // No repeat can change this refusal.
                }
            } catch (ExecutionException | CancellationException noAnswer) {
                problem = noAnswer.toString();
            }
            System.err.println(nodes.get(0) + " failed, trying the next node: " + problem);
            Collections.rotate(nodes, -1);
            Thread.sleep(1_000);
        }
    }

    /**
     * The JSON of a string or object in the answer's first delivery or result. Java has no JSON
     * parser, so replace this with the one that your application uses.
     */
    static Optional<String> field(String answer, String key) {
        int depth = 0;
        int start = -1;
        Matcher part = STRING_OR_BRACE.matcher(answer);
        while (part.find()) {
            if (part.group().equals("{")) {
                depth++;
            } else if (part.group().equals("}")) {
                depth--;
            }
            if (depth == 2 && start >= 0) {
                return Optional.of(answer.substring(start, part.end()));
            } else if (depth == 2 && part.group().equals("\"" + key + "\":")) {
                start = part.end();
            }
        }
        return Optional.empty();
    }

    static void exit(String message) {
        System.err.println(message);
        System.exit(1);
    }
}
