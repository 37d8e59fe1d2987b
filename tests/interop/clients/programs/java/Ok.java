import java.io.IOException;
import okhttp3.Headers;
import okhttp3.MediaType;
import okhttp3.OkHttp;
import okhttp3.OkHttpClient;
import okhttp3.Request;
import okhttp3.RequestBody;
import okio.BufferedSink;

/** OkHttp. */
final class Ok {
    private static final MediaType JSON = MediaType.get("application/json");

    static void main() throws Exception {
        Client.trust();
        OkHttpClient client = new OkHttpClient();
        Client.run("OkHttp " + OkHttp.VERSION, request -> {
            var post = new Request.Builder()
                .url(request.url())
                .headers(Headers.of(request.headers()))
                .post(request.chunked() ? stream(request.body()) : RequestBody.create(request.body(), JSON))
                .build();
            try (var answer = client.newCall(post).execute()) {
                return new Client.Answer(answer.code(), answer.header("Idempotency-Status"), answer.body().string());
            }
        });
    }

    /** A body that does not say how long it is. */
    private static RequestBody stream(byte[] body) {
        return new RequestBody() {
            @Override
            public MediaType contentType() {
                return JSON;
            }

            @Override
            public void writeTo(BufferedSink sink) throws IOException {
                sink.write(body);
            }
        };
    }
}
