package andiron;

import static org.apache.kafka.server.IntegrationTestUtils.sendAndReceive;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.Base64;
import java.util.function.Supplier;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.requests.SaslAuthenticateRequest;
import org.apache.kafka.common.requests.SaslHandshakeRequest;

/** For each of its clients, logs in to a listener with an unsecured token, and then copies the bytes in both directions. */
final class LoginProxy {
    static final String MECHANISM = "OAUTHBEARER";
    static final String JAAS_CONFIG = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;";

    private final ServerSocket listener = new ServerSocket(0, 0, InetAddress.getLoopbackAddress());
    private final Supplier<String> user;
    private final int nodePort;

    LoginProxy(Supplier<String> user, int nodePort) throws IOException {
        this.user = user;
        this.nodePort = nodePort;
        inThread(() -> {
            while (true) {
                Socket client = listener.accept();
                inThread(() -> serve(client));
            }
        });
    }

    int port() {
        return listener.getLocalPort();
    }

    private byte[] login() {
        String token = encoded("{\"alg\":\"none\"}") + "." + encoded("{\"sub\":\"" + user.get() + "\",\"exp\":4000000000}") + ".";
        return ("n,,\1auth=Bearer " + token + "\1\1").getBytes(StandardCharsets.UTF_8);
    }

    private static String encoded(String text) {
        return Base64.getUrlEncoder().withoutPadding().encodeToString(text.getBytes(StandardCharsets.UTF_8));
    }

    private void serve(Socket client) throws IOException {
        try (client; Socket node = new Socket("localhost", nodePort)) {
            client.setTcpNoDelay(true);
            node.setTcpNoDelay(true);
            sendAndReceive(new SaslHandshakeRequest.Builder(new SaslHandshakeRequestData().setMechanism(MECHANISM)).build(), node);
            sendAndReceive(new SaslAuthenticateRequest.Builder(new SaslAuthenticateRequestData().setAuthBytes(login())).build(), node);
            inThread(() -> {
                try (node) {
                    client.getInputStream().transferTo(node.getOutputStream());
                }
            });
            node.getInputStream().transferTo(client.getOutputStream());
        }
    }

    private interface Work {
        void run() throws IOException;
    }

    private static void inThread(Work work) {
        Thread thread = new Thread(() -> {
            try {
                work.run();
            } catch (IOException closed) {
                // The other side sees the end of its connection.
            }
        });
        thread.setDaemon(true);
        thread.start();
    }
}
