import java.io.Closeable;
import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.requests.SaslAuthenticateRequest;
import org.apache.kafka.common.requests.SaslHandshakeRequest;
import org.apache.kafka.server.IntegrationTestUtils;

/**
 * Takes the place of a Java plug-in that gives all clients of a listener one principal. It passes their connections on to the node,
 * and logs in for them with PLAIN. Other nodes log in by themselves.
 */
final class Relay implements Closeable {
    private static final String PASSWORD = "secret";

    private final Listener listener;
    private final ServerSocket socket;

    Relay(Listener listener) throws IOException {
        this.listener = listener;
        socket = new ServerSocket(listener.port(), 0, InetAddress.getLoopbackAddress());
        inBackground(() -> {
            while (true) {
                Socket client = socket.accept();
                inBackground(() -> serve(client));
            }
        });
    }

    /** The JAAS line of a listener that admits this user, and with which a node logs in as this user. */
    static String jaasConfig(String user) {
        return "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"%s\" password=\"%s\" user_%s=\"%s\";"
            .formatted(user, PASSWORD, user, PASSWORD);
    }

    @Override
    public void close() throws IOException {
        socket.close();
    }

    private void serve(Socket client) throws IOException {
        try (client; Socket node = IntegrationTestUtils.connect(listener.ownPort())) {
            client.setTcpNoDelay(true);
            node.setTcpNoDelay(true);
            byte[] request = receive(client);
            while (is(ApiKeys.API_VERSIONS, request)) {
                IntegrationTestUtils.sendRequest(node, request);
                IntegrationTestUtils.sendRequest(client, receive(node));
                request = receive(client);
            }
            if (!is(ApiKeys.SASL_HANDSHAKE, request)) {
                logIn(node);
            }
            IntegrationTestUtils.sendRequest(node, request);
            inBackground(() -> {
                try (node) {
                    client.getInputStream().transferTo(node.getOutputStream());
                }
            });
            node.getInputStream().transferTo(client.getOutputStream());
        }
    }

    private void logIn(Socket node) throws IOException {
        byte[] token = ("\0" + listener.user() + "\0" + PASSWORD).getBytes(StandardCharsets.UTF_8);
        var handshake = new SaslHandshakeRequest.Builder(new SaslHandshakeRequestData().setMechanism("PLAIN"));
        var login = new SaslAuthenticateRequest.Builder(new SaslAuthenticateRequestData().setAuthBytes(token));
        IntegrationTestUtils.sendAndReceive(handshake.build(), node);
        IntegrationTestUtils.sendAndReceive(login.build(), node);
    }

    private static boolean is(ApiKeys api, byte[] request) {
        return ByteBuffer.wrap(request).getShort() == api.id;
    }

    private static byte[] receive(Socket from) throws IOException {
        DataInputStream stream = new DataInputStream(from.getInputStream());
        byte[] frame = new byte[stream.readInt()];
        stream.readFully(frame);
        return frame;
    }

    private interface Work {
        void run() throws IOException;
    }

    private static void inBackground(Work work) {
        Thread thread = new Thread(() -> {
            try {
                work.run();
            } catch (IOException closed) {
                // This is how each connection, and the relay itself, ends.
            }
        }, "relay");
        thread.setDaemon(true);
        thread.start();
    }
}
