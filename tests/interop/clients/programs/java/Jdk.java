import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;

/** The client of the JDK. In clear it offers HTTP/2 by an upgrade. */
final class Jdk {
    static void main() throws Exception {
        Client.trust();
        HttpClient client = HttpClient.newHttpClient();
        Client.run("Java's HttpClient " + Runtime.version().toString().split("\\+")[0], request -> {
            var body = request.chunked()
                ? BodyPublishers.ofInputStream(request::stream)
                : BodyPublishers.ofByteArray(request.body());
            var post = HttpRequest.newBuilder(URI.create(request.url()))
                .headers(request.headers())
                .header("Content-Type", "application/json")
                .POST(body)
                .build();
            var answer = client.send(post, BodyHandlers.ofString());
            String outcome = answer.headers().firstValue("Idempotency-Status").orElse(null);
            return new Client.Answer(answer.statusCode(), outcome, answer.body());
        });
    }
}
