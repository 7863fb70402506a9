/**
 * A listener of a node.
 *
 * @param port where tests and other nodes connect
 * @param ownPort where the node listens, which differs if there is a {@link Relay} in between
 * @param user as whom the relay logs in, or null if there is none
 */
record Listener(String name, String host, int port, int ownPort, String user) {
    String at(int somePort) {
        return name + "://" + host + ":" + somePort;
    }
}
