// A producer and a worker on the stock NATS client. Run it with: mvn -q compile exec:java
import static java.nio.charset.StandardCharsets.UTF_8;

import io.nats.client.*;
import io.nats.client.api.ConsumerConfiguration;
import io.nats.client.impl.Headers;
import io.nats.client.support.*;
import java.io.IOException;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;

public class Orders {
    public static void main(String[] args) throws Exception {
        String url = System.getenv().getOrDefault("NATS_URL", Options.DEFAULT_URL);
        try (Connection nc = Nats.connect(Options.builder().server(url).maxReconnects(-1).build())) {
            call(nc, "$JS.API.JOB.DECLARE.ORDERS", null, "{}");
            // jnats cannot read a header that is not ASCII, so have the server encode such values.
            JetStreamManagement management = nc.jetStreamManagement();
            ConsumerConfiguration workers = management.getConsumerInfo("ORDERS", "workers").getConsumerConfiguration();
            Map<String, String> metadata = new HashMap<>(workers.getMetadata());
            metadata.put("holdfast.ascii_headers", "true");
            management.addOrUpdateConsumer("ORDERS", ConsumerConfiguration.builder(workers).metadata(metadata).build());

            // The message ID makes it safe to repeat the request.
            Headers options = new Headers().put("Nats-Msg-Id", UUID.randomUUID().toString()).put("Holdfast-Priority", "7");
            long seq = JsonValueUtils.readLong(call(nc, "orders.ship", options, "lamp"), "seq");

            // A worker in a process of its own would loop forever. Pull one job at a time, because a lease starts at delivery.
            ConsumerContext jobs = nc.getConsumerContext("ORDERS", "workers");
            for (Message job; (job = jobs.next(Duration.ofSeconds(3))) != null; ) {
                run(nc, job);
            }

            JsonValue info = call(nc, "$JS.API.JOB.INFO.ORDERS", null, "{\"seq\":" + seq + "}");
            byte[] result = Base64.getDecoder().decode(JsonValueUtils.readString(info, "result", ""));
            System.out.println(JsonValueUtils.readString(info, "state") + ": " + new String(result, UTF_8));
        }
    }

    // A job runs at least once, so its work must be safe to repeat.
    static String ship(String item, long attempt) throws IOException {
        if (attempt == 1) throw new IOException("the carrier is busy");
        return "shipped " + item;
    }

    // Runs a job, renews its lease meanwhile, and reports the outcome. "+TERM <error>" would make it a dead letter.
    static void run(Connection nc, Message job) throws Exception {
        ScheduledExecutorService timer = Executors.newSingleThreadScheduledExecutor();
        timer.scheduleAtFixedRate(job::inProgress, 5, 5, TimeUnit.SECONDS);
        String outcome;
        try {
            outcome = "+ACK " + ship(new String(job.getData(), UTF_8), job.metaData().deliveredCount());
        } catch (Exception e) {
            outcome = "-NAK " + e; // the job is retried after a backoff
        } finally {
            timer.shutdownNow();
        }
        String reply = request(nc, job.getReplyTo(), null, outcome); // empty, or an error such as "-ERR cancelled"
        System.out.println(outcome + " (" + (reply.isEmpty() ? "confirmed" : reply) + ")");
    }

    // Sends a request whose reply is JSON, and throws the reply's error, if any.
    static JsonValue call(Connection nc, String subject, Headers headers, String body) throws Exception {
        JsonValue reply = JsonParser.parse(request(nc, subject, headers, body));
        if (reply.map.containsKey("error")) throw new IOException(subject + ": " + reply.map.get("error"));
        return reply;
    }

    // Repeats a request while it has no reply or its outcome is unknown (10008), as during a leader change.
    static String request(Connection nc, String subject, Headers headers, String body) throws Exception {
        for (int i = 0; i < 15; i++) {
            Message reply = nc.request(subject, headers, body.getBytes(UTF_8), Duration.ofSeconds(5));
            String text = reply == null ? null : new String(reply.getData(), UTF_8);
            if (text != null && !text.contains("\"err_code\":10008")) return text;
            Thread.sleep(1000);
        }
        throw new IOException(subject + ": the outcome is unknown");
    }
}
