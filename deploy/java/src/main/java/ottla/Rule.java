package ottla;

/** A fault, and the requests that meet it. {@link OttlaBroker#add} puts it in force. Rules are immutable. */
public final class Rule {
    private final String fields;

    private Rule(String fields) {
        this.fields = fields;
    }

    /** Answers a request with an error, and does not do its work. */
    public static Rule refuse() {
        return of("refuse");
    }

    /** Does the work of a request, and closes the connection instead of answering. */
    public static Rule loseResponse() {
        return of("lose-response");
    }

    /** Does the work of a request, and answers only when the fault is closed. */
    public static Rule hold() {
        return of("hold");
    }

    /** Removes a member from its group just before its commit. */
    public static Rule evict() {
        return of("evict");
    }

    /** Fences a producer just before it ends its transaction, which is aborted. */
    public static Rule fence() {
        return of("fence");
    }

    /** The kind of request: produce, fetch, commit or end-transaction. The default is produce, or commit with a group. */
    public Rule on(String request) {
        return with("on", Json.quote(request));
    }

    /** Only requests for this topic. */
    public Rule topic(String name) {
        return with("topic", Json.quote(name));
    }

    /** Only commits of this group. */
    public Rule group(String id) {
        return with("group", Json.quote(id));
    }

    /** Only requests with this client id. */
    public Rule client(String id) {
        return with("client", Json.quote(id));
    }

    /** For {@link #refuse}: Kafka's name of the error. By default it is one that clients do not retry. */
    public Rule error(String name) {
        return with("error", Json.quote(name));
    }

    /** Lets this many matching requests pass first. */
    public Rule skip(int requests) {
        return with("skip", requests);
    }

    /** How often the fault fires. The default is once. */
    public Rule times(int requests) {
        return with("times", requests);
    }

    String json() {
        return "{" + fields + "}";
    }

    private static Rule of(String fault) {
        return new Rule("\"do\":\"" + fault + "\"");
    }

    private Rule with(String field, Object json) {
        return new Rule(fields + ",\"" + field + "\":" + json);
    }
}
