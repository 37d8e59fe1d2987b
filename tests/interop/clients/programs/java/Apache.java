import java.io.IOException;
import java.nio.charset.StandardCharsets;
import org.apache.hc.client5.http.async.methods.SimpleRequestBuilder;
import org.apache.hc.client5.http.classic.methods.HttpPost;
import org.apache.hc.client5.http.impl.async.CloseableHttpAsyncClient;
import org.apache.hc.client5.http.impl.async.HttpAsyncClients;
import org.apache.hc.client5.http.impl.classic.CloseableHttpClient;
import org.apache.hc.client5.http.impl.classic.HttpClients;
import org.apache.hc.core5.http.ContentType;
import org.apache.hc.core5.http.Header;
import org.apache.hc.core5.http.HttpRequest;
import org.apache.hc.core5.http.io.entity.ByteArrayEntity;
import org.apache.hc.core5.http.io.entity.EntityUtils;
import org.apache.hc.core5.http.io.entity.InputStreamEntity;
import org.apache.hc.core5.util.VersionInfo;

/** Apache HttpClient 5: the classic one, and for HTTP/2 the asynchronous one, which alone speaks it. */
final class Apache {
    static void main() throws Exception {
        Client.trust();
        CloseableHttpClient classic = HttpClients.createDefault();
        CloseableHttpAsyncClient async = HttpAsyncClients.createDefault();
        async.start();
        var version = VersionInfo.loadVersionInfo("org.apache.hc.client5", Apache.class.getClassLoader());
        Client.run("Apache HttpClient " + version.getRelease(), request ->
            request.isSecure() ? send(async, request) : send(classic, request));
    }

    private static Client.Answer send(CloseableHttpClient client, Client.Request request) throws IOException {
        var post = new HttpPost(request.url());
        addHeaders(post, request);
        post.setEntity(request.chunked()
            ? new InputStreamEntity(request.stream(), ContentType.APPLICATION_JSON)
            : new ByteArrayEntity(request.body(), ContentType.APPLICATION_JSON));
        return client.execute(post, answer -> new Client.Answer(
            answer.getCode(),
            valueOf(answer.getFirstHeader("Idempotency-Status")),
            EntityUtils.toString(answer.getEntity(), StandardCharsets.UTF_8, Integer.MAX_VALUE)));
    }

    private static Client.Answer send(CloseableHttpAsyncClient client, Client.Request request) throws Exception {
        var post = SimpleRequestBuilder.post(request.url())
            .setBody(request.body(), ContentType.APPLICATION_JSON)
            .build();
        addHeaders(post, request);
        var answer = client.execute(post, null).get();
        String outcome = valueOf(answer.getFirstHeader("Idempotency-Status"));
        return new Client.Answer(answer.getCode(), outcome, answer.getBodyText());
    }

    private static void addHeaders(HttpRequest post, Client.Request request) {
        String[] headers = request.headers();
        for (int at = 0; at < headers.length; at += 2) {
            post.addHeader(headers[at], headers[at + 1]);
        }
    }

    private static String valueOf(Header header) {
        return header == null ? null : header.getValue();
    }
}
