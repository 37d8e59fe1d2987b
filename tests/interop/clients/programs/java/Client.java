import java.io.ByteArrayInputStream;
import java.io.FileInputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.concurrent.Executors;

/**
 * What the client programs in Java share. {@code src/program.rs} says what they read and print. Each sends
 * its requests through one client with its default settings.
 */
final class Client {
    private static final String PASSWORD = "changeit";

    /** A line of the driver. */
    record Request(String id, String url, String key, byte[] body, boolean chunked) {
        static Request of(String line) {
            String[] words = line.split("\t");
            String payment = "{\"amount\":" + words[3] + "}";
            String spaces = " ".repeat(Math.max(0, Integer.parseInt(words[4]) - payment.length()));
            byte[] body = (payment + spaces).getBytes(StandardCharsets.US_ASCII);
            return new Request(words[0], words[1], words[2], body, words[5].equals("chunked"));
        }

        boolean isSecure() {
            return url.startsWith("https:");
        }

        ByteArrayInputStream stream() {
            return new ByteArrayInputStream(body);
        }

        /** Names and values in turn. The type of the body is left to the libraries that know it. */
        String[] headers() {
            return new String[] {"Authorization", "Bearer customer", "Idempotency-Key", key};
        }
    }

    /** What the library gave to its user. */
    record Answer(int status, String outcome, String text) {}

    interface Sender {
        Answer send(Request request) throws Exception;
    }

    private Client() {}

    /** Java trusts no PEM file: this gives it the one that the driver names. Before any client is made. */
    static void trust() throws IOException, GeneralSecurityException {
        KeyStore trusted = KeyStore.getInstance("PKCS12");
        trusted.load(null, null);
        try (var pem = new FileInputStream(System.getenv("SSL_CERT_FILE"))) {
            var authority = CertificateFactory.getInstance("X.509").generateCertificate(pem);
            trusted.setCertificateEntry("authority", authority);
        }
        Path file = Files.createTempFile("trusted", ".p12");
        file.toFile().deleteOnExit();
        try (var out = Files.newOutputStream(file)) {
            trusted.store(out, PASSWORD.toCharArray());
        }
        System.setProperty("javax.net.ssl.trustStore", file.toString());
        System.setProperty("javax.net.ssl.trustStorePassword", PASSWORD);
    }

    static void run(String name, Sender sender) {
        IO.println(name);
        var threads = Executors.newVirtualThreadPerTaskExecutor();
        for (String line; (line = IO.readln()) != null; ) {
            Request request = Request.of(line);
            threads.submit(() -> IO.println(serve(sender, request)));
        }
        // Some clients have threads of their own, which would keep the program alive.
        System.exit(0);
    }

    private static String serve(Sender sender, Request request) {
        try {
            Answer answer = sender.send(request);
            return line(request.id, answer.status, answer.outcome == null ? "" : answer.outcome, answer.text);
        } catch (Throwable error) { // Whatever it is, there was no answer.
            return line(request.id, 0, "", error.toString());
        }
    }

    private static String line(String id, int status, String outcome, String text) {
        return String.join("\t", id, String.valueOf(status), outcome, text.replaceAll("\\s+", " "));
    }
}
