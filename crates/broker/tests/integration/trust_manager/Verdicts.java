// Makes chains of certificates and truststores from a seed, and prints what Java's trust manager, set up as by Apache
// Kafka, says about each: as the chain of a client, and of a server. Arguments: the seed and the number of chains.
//
// A line has, with tabs between them: the number, marks that say what is special, the time, the host (empty if it is not
// checked), the truststore, the chain, and the two verdicts. A chain starts out valid, and gets a few peculiarities.

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.lang.reflect.Proxy;
import java.math.BigInteger;
import java.net.InetAddress;
import java.nio.ByteBuffer;
import java.nio.charset.Charset;
import java.nio.charset.StandardCharsets;
import java.security.*;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.security.spec.MGF1ParameterSpec;
import java.security.spec.PSSParameterSpec;
import java.time.Instant;
import java.time.ZoneOffset;
import java.time.format.DateTimeFormatter;
import java.time.temporal.ChronoUnit;
import java.util.*;
import java.util.function.Supplier;
import javax.net.ssl.*;

public class Verdicts {
    static final Instant NOW = Instant.now().truncatedTo(ChronoUnit.SECONDS);
    static final String CN = "2.5.4.3", O = "2.5.4.10", OU = "2.5.4.11", DC = "0.9.2342.19200300.100.1.25";
    static final String EMAIL = "1.2.840.113549.1.9.1", ANY_POLICY = "2.5.29.32.0";
    static final String KEY_USAGE = "2.5.29.15", NAMES = "2.5.29.17", BASIC = "2.5.29.19", CONSTRAINTS = "2.5.29.30";
    static final String POLICIES = "2.5.29.32", USAGES = "2.5.29.37", NETSCAPE = "2.16.840.1.113730.1.1";
    static final int UTF8 = 12, PRINTABLE = 19, T61 = 20, IA5 = 22, UNIVERSAL = 28, BMP = 30;
    static final String[] HOSTS = {"a.example.com", "A.Example.COM", "a.example.com.", "b.a.example.com", "example.com",
        "kafka-1.example.org", "localhost", "xn--bcher-kva.example.com", "a_b.example.com", "10.0.0.1", "2001:db8::1"};
    static final String[] PATTERNS = {"a.example.com", "A.EXAMPLE.com", "a.example.com.", "b.a.example.com", "example.com",
        "*.example.com", "*.*.example.com", "b.*.example.com", "*.com", "*", "a.example.*", "kafka-*.example.org",
        "k*a*1.example.org", "*-2.example.org", "x*.example.com", "a*.example.com", "localhost", "a_b.example.com",
        "aexample.com", ".example.com", "a..example.com", "10.0.0.1"};

    static Random random;
    static final List<KeyPair> usualKeys = new ArrayList<>(), rareKeys = new ArrayList<>(), weakKeys = new ArrayList<>();

    public static void main(String[] arguments) throws Exception {
        long seed = Long.parseLong(arguments[0]);
        makeKeys(seed);
        for (int number = 0; number < Integer.parseInt(arguments[1]); number++) {
            random = new Random(new SplittableRandom(seed * 1_000_003 + number).nextLong());
            System.out.println(number + "\t" + new Case().judged());
        }
    }

    static void makeKeys(long seed) throws Exception {
        SecureRandom source = SecureRandom.getInstance("SHA1PRNG");
        source.setSeed(seed);
        // Java verifies RSA much faster than the others.
        for (int i = 0; i < 12; i++) usualKeys.add(key("RSA", 2048, source));
        Collections.addAll(rareKeys, key("EC", 256, source), key("EC", 384, source), key("EC", 521, source),
            key("Ed25519", 255, source));
        Collections.addAll(weakKeys, key("RSA", 1024, source), key("RSA", 1536, source), key("RSA", 768, source),
            key("DSA", 2048, source), key("Ed448", 448, source), key("RSASSA-PSS", 2048, source));
    }

    static KeyPair key(String algorithm, int bits, SecureRandom source) throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance(algorithm);
        generator.initialize(bits, source);
        return generator.generateKeyPair();
    }

    /** A chain, a truststore and a host. */
    static class Case {
        final Set<String> marks = new TreeSet<>();
        final Deque<KeyPair> keys = new ArrayDeque<>();
        /** From the certificate of the peer to the root. */
        final List<Draft> path = new ArrayList<>();
        final List<Draft> sent = new ArrayList<>(), trusted = new ArrayList<>();
        String host = chance(10) ? "" : "a.example.com";

        String judged() throws Exception {
            List<KeyPair> shuffled = new ArrayList<>(usualKeys);
            Collections.shuffle(shuffled, random);
            keys.addAll(shuffled);
            // Rules that need several peculiarities at once get chains of their own.
            int theme = random.nextInt(10);
            makePath(theme < 4 ? pick(1, 2, 2, 3) : pick(0, 0, 0, 1, 1, 1, 2, 2, 3, 5, 6, 7));
            if (theme < 2) constrainNames();
            else if (theme < 4) addPolicies();
            else if (theme < 6) nameHost();
            for (int left = theme < 6 ? pick(0, 0, 0, 1) : pick(0, 1, 1, 2, 3); left > 0; left--) change(pick(path));
            arrange();
            List<byte[]> store = encoded(trusted), chain = encoded(sent);
            return String.join("\t", String.join(" ", marks), "" + NOW.toEpochMilli(), host, text(store), text(chain),
                verdict(store, chain, null), verdict(store, chain, host));
        }

        KeyPair nextKey() {
            keys.add(keys.peek());
            return keys.remove();
        }

        Draft authority(String name, Draft issuer) {
            Draft draft = new Draft(name(O, "Acme", CN, name), nextKey(), issuer);
            draft.put(BASIC, true, sequence(yes()));
            if (chance(50)) draft.put(KEY_USAGE, true, bits(5, 6));
            return draft;
        }

        void makePath(int intermediates) {
            path.add(authority("Root CA", null));
            for (int i = 0; i < intermediates; i++) path.add(0, authority("Issuing CA " + i, path.get(0)));
            Draft own = new Draft(name(O, "Acme", CN, "a.example.com"), nextKey(), path.get(0));
            if (chance(50)) own.put(NAMES, false, sequence(dns("a.example.com")));
            path.add(0, own);
            boolean hasIds = chance(50);
            for (Draft draft : path) draft.hasKeyId = draft.namesIssuerKey = hasIds;
        }

        void change(Draft draft) {
            int kind = random.nextInt(20);
            marks.add("change-" + kind + "-of-" + path.indexOf(draft));
            switch (kind) {
                case 0, 1 -> draft.version = pick(1, 1, 1, 2);
                case 2 -> draft.extensions.remove(BASIC);
                case 3, 4 -> draft.put(BASIC, chance(50), pick(sequence(), sequence(yes()), sequence(integer(1)),
                    sequence(yes(), integer(0)), sequence(yes(), integer(1)), sequence(yes(), integer(2))));
                case 5, 6 -> draft.put(KEY_USAGE, chance(50),
                    pick(bits(0), bits(2), bits(0, 2), bits(1), bits(4), bits(5), bits(0, 5), bits(6), bits(8), bits()));
                case 7, 8 -> draft.put(USAGES, chance(30), some(1, 2, () -> oid(pick("1.3.6.1.5.5.7.3.1",
                    "1.3.6.1.5.5.7.3.2", "1.3.6.1.5.5.7.3.3", "2.5.29.37.0", "1.3.6.1.4.1.311.10.3.3",
                    "2.16.840.1.113730.4.1"))));
                case 9 -> draft.put(NETSCAPE, chance(20), pick(bits(0), bits(1), bits(0, 1), bits(2), bits(5)));
                case 10 -> {
                    if (chance(50)) draft.put("1.2.3.4", chance(50), der(5));
                    else draft.put("2.5.29.18", chance(50), sequence(dns("ca.example.com")));
                }
                case 11 -> {
                    int[] days = pick(new int[] {-90, -1}, new int[] {1, 90}, new int[] {-900, 90}, new int[] {-9, 12000});
                    draft.from = days[0];
                    draft.to = days[1];
                }
                case 12 -> respell(draft);
                case 13 -> {
                    if (draft.issuer != draft) draft.subject = draft.issuer.subject;
                    if (chance(30)) draft.issuer.version = 1;
                }
                case 14 -> {
                    if (chance(50)) draft.signer = nextKey();
                    else draft.issuerSerial = pick(draft.issuer.serial, 7);
                    draft.namesOtherKey = chance(30);
                }
                case 15 -> {
                    KeyPair rare = pick(rareKeys);
                    if (path.stream().noneMatch(other -> other.key == rare)) draft.key = rare;
                }
                case 16 -> {
                    draft.hash = pick("SHA256", "SHA384", "SHA512");
                    draft.salt = pick(-1, 20, 32, 48, 64);
                }
                case 17 -> {
                    marks.add("weak");
                    if (chance(50)) draft.key = pick(weakKeys);
                    else draft.hash = pick("SHA1", "SHA1", "SHA224", "MD5");
                }
                case 18 -> {
                    marks.add("damaged");
                    String id = pick(NAMES, USAGES, NETSCAPE, CONSTRAINTS, POLICIES, BASIC, "2.5.29.54");
                    draft.put(id, false, der(4, new byte[] {1}));
                }
                default -> {
                    // Java cannot read some of these, so they cannot be in a truststore.
                    Draft own = path.get(0);
                    own.isIrregular = true;
                    switch (random.nextInt(4)) {
                        case 0 -> own.put(pick(NAMES, USAGES, BASIC), true, der(5));
                        case 1 -> own.repeatsExtension = true;
                        case 2 -> own.keepsExtensions = true;
                        default -> {
                            own.subject = List.of();
                            own.put(NAMES, chance(60), sequence(dns("a.example.com")));
                        }
                    }
                }
            }
        }

        /** Lets a certificate spell the name of its issuer otherwise than the issuer does. */
        void respell(Draft draft) {
            String id = pick(OU, OU, OU, DC, EMAIL);
            Supplier<Attribute> spelling = () -> {
                String value = pick("Cafe one", "Cafe one", "CAFE ONE", " Cafe  one ", "Cafeone", "Caf\u00e9 one",
                    "CAFE\u0301 one", "\uff23afe one");
                boolean isAscii = value.chars().allMatch(c -> c < 128);
                return new Attribute(id, isAscii ? pick(UTF8, UTF8, PRINTABLE, PRINTABLE, IA5, T61, BMP) : UTF8, value);
            };
            List<List<Attribute>> usual = draft.issuer.subject, own = new ArrayList<>(usual), other = new ArrayList<>(usual);
            Attribute second = new Attribute(O, UTF8, "Two");
            boolean isMultiple = chance(25);
            own.add(0, isMultiple ? List.of(spelling.get(), second) : List.of(spelling.get()));
            other.add(0, isMultiple ? List.of(second, spelling.get()) : List.of(spelling.get()));
            draft.issuer.subject = own;
            draft.issuerName = other;
        }

        void nameHost() {
            marks.add("host");
            host = pick(HOSTS);
            Draft own = path.get(0);
            Supplier<String> pattern = () -> chance(30) ? host : pick(PATTERNS);
            own.subject = name(O, "Acme");
            for (int left = pick(0, 1, 1, 1, 2); left > 0; left--) {
                own.subject.add(List.of(new Attribute(CN, pick(UTF8, UTF8, PRINTABLE, T61, BMP, UNIVERSAL), pattern.get())));
            }
            own.extensions.remove(NAMES);
            if (chance(70)) own.put(NAMES, false, some(1, 3, () -> chance(55) ? dns(pattern.get()) : pick(
                ip("10.0.0.1"), ip("10.0.0.2"), ip("2001:db8::1"), der(0x87, new byte[10], new byte[] {-1, -1, 10, 0, 0, 1}),
                der(0x87, new byte[3]), email("a@example.com"), email(""), uri("spiffe://example.com/a"),
                uri("a.example.com"), uri("https://a b/"), uri("https://a/%zz"), uri("ldap://[::1]:1/a"), otherName(),
                der(pick(0x81, 0x82), new byte[] {-1}), der(0x86, ascii("a:"), new byte[] {-1}))));
        }

        void constrainNames() {
            marks.add("constrained");
            int[] kinds = {random.nextInt(5), random.nextInt(6)};
            Supplier<byte[]> subtree = () -> sequence(switch (kinds[pick(0, 0, 1)]) {
                case 0 -> dns(pick("example.com", "example.com", ".example.com", "A.example.com", "b.example.com", "com",
                    "example.org", "ample.com"));
                case 1 -> der(0xa4, encode(pick(name(O, "Acme"), name(O, "ACME"), name(O, "Other"),
                    name(O, "Acme", OU, "Apps"), name(O, "Acme", CN, "Issuing CA 1"), name())));
                case 2 -> pick(network("10.0.0.0", 8), network("10.0.0.0", 24), network("10.1.0.0", 16),
                    network("0.0.0.0", 0), network("10.0.0.1", 8), network("2001:db8::", 32), network("::", 0));
                case 3 -> email(pick("example.com", ".example.com", "a@example.com", "b.example.com", "example.org"));
                case 4 -> uri(pick("example.com", ".example.com", "a.example.com", ".com", "example.org"));
                default -> chance(70) ? dns("example.com") : pick(otherName(), dns(""));
            });
            boolean hasMaximum = chance(2);
            if (hasMaximum) path.get(1).put(CONSTRAINTS, true,
                sequence(der(0xa0, sequence(dns("example.com"), der(0x81, new byte[] {2})))));
            for (Draft draft : path.subList(1, path.size())) {
                if (hasMaximum || chance(35)) continue;
                byte[] permitted = chance(80) ? retag(0xa0, some(1, 3, subtree)) : new byte[0];
                byte[] excluded = chance(35) ? retag(0xa1, some(1, 2, subtree)) : new byte[0];
                draft.put(CONSTRAINTS, chance(70), sequence(permitted, excluded));
            }
            Draft own = path.get(0);
            String common = pick("a.example.com", "a.example.com", "b.example.com", "*.example.com", "alice", "Alice B",
                "4711", "10.0.0.1", "10.1", "2001:db8::1");
            own.subject = chance(50) ? name(O, "Acme", CN, common) : name(O, pick("Acme", "Other"), OU, "Apps", CN, common);
            if (chance(20)) own.subject.add(List.of(new Attribute(EMAIL, IA5, pick("a@example.com", "a@example.net"))));
            own.extensions.remove(NAMES);
            if (chance(65)) own.put(NAMES, false, some(1, 3, () -> pick(dns("a.example.com"), dns("a.example.com"),
                dns("*.example.com"), dns("b.example.com"), dns("example.org"), ip("10.0.0.1"), ip("10.1.0.1"),
                ip("2001:db8::1"), email("a@example.com"), email("a@b.example.com"), uri("https://a.example.com:1/x"),
                uri("spiffe://example.com/a"), uri("urn:a:b"), der(0xa4, encode(name(O, "Other"))), otherName())));
        }

        void addPolicies() {
            marks.add("policies");
            Supplier<byte[]> policy = () -> oid(pick("1.2.3.1", "1.2.3.1", "1.2.3.2", "1.2.3.3", ANY_POLICY));
            byte[] qualifiers = sequence(sequence(oid("1.3.6.1.5.5.7.2.1"), der(IA5, ascii("https://example.com"))));
            Supplier<byte[]> skip = () -> new byte[] {(byte) random.nextInt(3)};
            for (Draft draft : path) {
                if (chance(88)) draft.put(POLICIES, chance(25),
                    some(1, 3, () -> sequence(policy.get(), chance(12) ? qualifiers : new byte[0])));
                if (chance(30)) draft.put("2.5.29.33", chance(50), some(1, 2, () -> chance(10)
                    ? sequence(policy.get(), policy.get())
                    : sequence(oid("1.2.3." + pick(1, 2)), oid("1.2.3." + pick(1, 2, 3)))));
                if (chance(55)) draft.put("2.5.29.36", chance(50), sequence(
                    chance(80) ? der(0x80, skip.get()) : new byte[0], chance(35) ? der(0x81, skip.get()) : new byte[0]));
                if (chance(20)) draft.put("2.5.29.54", chance(50), der(2, skip.get()));
            }
            if (chance(20)) path.get(1).subject = path.get(1).issuer.subject;
        }

        /** Decides what is trusted, and what is sent in which order. */
        void arrange() {
            Draft root = path.get(path.size() - 1), own = path.get(0);
            sent.addAll(path.subList(0, path.size() - pick(0, 1)));
            int kind = random.nextInt(24);
            marks.add("arrangement-" + kind);
            Draft some = path.get(1 + random.nextInt(path.size() - 1));
            switch (kind) {
                case 0 -> trusted.add(some);
                case 1 -> Collections.addAll(trusted, some, root);
                case 2, 3 -> {
                    // The certificate of the peer itself, or one that it has renewed.
                    if (chance(50)) own.issuer = own;
                    trusted.add(own.isIrregular ? root : kind == 2 ? own : own.renewed());
                }
                case 4 -> trusted.add(authority(pick("Root CA", "Other CA"), null));
                case 5 -> Collections.addAll(trusted, authority("Root CA", null), root, authority("Other CA", null));
                case 6 -> trusted.add(some.renewed());
                case 7, 8, 9 -> {
                    // Another root has signed one of the CAs, too.
                    marks.add("crossed");
                    Draft other = authority(kind == 9 ? "Root CA" : "Other CA", null), cross = some.renewed();
                    other.version = pick(3, 3, 3, 1);
                    cross.issuer = other;
                    cross.issuerName = null;
                    sent.add(chance(50) ? sent.size() : Math.min(path.indexOf(some), sent.size()), cross);
                    if (chance(30)) sent.remove(some);
                    trusted.add(other);
                    if (chance(30)) trusted.add(root);
                }
                case 10 -> {
                    Draft expired = some.renewed();
                    expired.to = -1;
                    sent.add(1 + random.nextInt(sent.size()), expired);
                    trusted.add(root);
                }
                case 11 -> {
                    sent.remove(some);
                    trusted.add(root);
                }
                default -> trusted.add(root);
            }
            if (sent.size() < 10 && chance(15)) {
                Draft extra = chance(50) ? pick(path) : authority(pick("Other CA", "Issuing CA 0"), null);
                sent.add(1 + random.nextInt(sent.size()), extra);
            }
            if (chance(20)) Collections.shuffle(sent.subList(1, sent.size()), random);
        }
    }

    record Attribute(String id, int tag, String value) {}

    /** A certificate before it is signed. */
    static class Draft implements Cloneable {
        List<List<Attribute>> subject, issuerName;
        KeyPair key, signer;
        Draft issuer;
        int version = 3, serial = 8 + random.nextInt(1 << 20), issuerSerial, from = -100, to = 100, salt = -1;
        String hash = "SHA256";
        boolean hasKeyId, namesIssuerKey, namesOtherKey, isIrregular, repeatsExtension, keepsExtensions;
        Map<String, byte[]> extensions = new LinkedHashMap<>();
        byte[] signed;

        Draft(List<List<Attribute>> subject, KeyPair key, Draft issuer) {
            this.subject = subject;
            this.key = key;
            this.issuer = issuer == null ? this : issuer;
        }

        void put(String id, boolean isCritical, byte[] value) {
            extensions.put(id, sequence(oid(id), isCritical ? yes() : new byte[0], der(4, value)));
        }

        /** Another certificate for the same name and key. */
        Draft renewed() {
            try {
                Draft copy = (Draft) clone();
                copy.extensions = new LinkedHashMap<>(extensions);
                copy.serial++;
                return copy;
            } catch (CloneNotSupportedException impossible) {
                throw new AssertionError(impossible);
            }
        }

        byte[] sign() throws Exception {
            if (signed != null) return signed;
            if (hasKeyId) put("2.5.29.14", false, der(4, keyId(key)));
            if (namesIssuerKey || namesOtherKey || issuerSerial != 0) {
                byte[] id = der(0x80, namesOtherKey ? new byte[8] : keyId(issuer.key));
                put("2.5.29.35", false, issuerSerial == 0 ? sequence(id)
                    : sequence(id, der(0xa1, der(0xa4, encode(issuer.issuer.subject))), retag(0x82, integer(issuerSerial))));
            }
            List<byte[]> all = new ArrayList<>(extensions.values());
            if (repeatsExtension) all.addAll(Collections.nCopies(2, sequence(oid("1.2.3.5"), der(4, der(5)))));
            int written = keepsExtensions ? Math.min(version, 2) : version;
            boolean hasExtensions = !all.isEmpty() && (version == 3 || keepsExtensions);
            Signer by = Signer.of((signer == null ? issuer.key : signer).getPrivate(), hash, salt);
            byte[] content = sequence(written == 1 ? new byte[0] : der(0xa0, integer(written - 1)), integer(serial),
                by.identifier, encode(issuerName == null ? issuer.subject : issuerName), sequence(time(from), time(to)),
                encode(subject), key.getPublic().getEncoded(),
                hasExtensions ? der(0xa3, sequence(all.toArray(byte[][]::new))) : new byte[0]);
            by.signature.update(content);
            return signed = sequence(content, by.identifier, der(3, new byte[1], by.signature.sign()));
        }

        static byte[] keyId(KeyPair key) throws Exception {
            return MessageDigest.getInstance("SHA-1").digest(key.getPublic().getEncoded());
        }
    }

    record Signer(Signature signature, byte[] identifier) {
        /** A salt asks for RSA-PSS. What the key cannot do is replaced by its usual algorithm. */
        static Signer of(PrivateKey key, String hash, int salt) throws Exception {
            int strong = List.of("SHA256", "SHA384", "SHA512").indexOf(hash);
            boolean isLong = key instanceof java.security.interfaces.RSAKey rsa && rsa.getModulus().bitLength() >= 2048;
            if (key.getAlgorithm().equals("RSASSA-PSS") || isLong && salt >= 0 && strong >= 0) {
                String name = List.of("SHA-256", "SHA-384", "SHA-512").get(Math.max(strong, 0));
                Signature pss = Signature.getInstance("RSASSA-PSS");
                pss.setParameter(new PSSParameterSpec(name, "MGF1", new MGF1ParameterSpec(name), salt < 0 ? 32 : salt, 1));
                pss.initSign(key);
                return new Signer(pss, sequence(oid("1.2.840.113549.1.1.10"), pss.getParameters().getEncoded()));
            }
            return switch (key.getAlgorithm()) {
                case "RSA" -> of(key, hash + "withRSA", sequence(oid("1.2.840.113549.1.1."
                    + Map.of("MD5", 4, "SHA1", 5, "SHA224", 14).getOrDefault(hash, 11 + strong)), der(5)));
                case "EC" -> strong < 0 ? of(key, "SHA1withECDSA", sequence(oid("1.2.840.10045.4.1")))
                    : of(key, hash + "withECDSA", sequence(oid("1.2.840.10045.4.3." + (2 + strong))));
                case "DSA" -> of(key, "SHA256withDSA", sequence(oid("2.16.840.1.101.3.4.3.2")));
                default -> of(key, "EdDSA", sequence(oid(
                    ((java.security.interfaces.EdECKey) key).getParams().getName().equals("Ed448") ? "1.3.101.113" : "1.3.101.112")));
            };
        }

        static Signer of(PrivateKey key, String algorithm, byte[] identifier) throws Exception {
            Signature signature = Signature.getInstance(algorithm);
            signature.initSign(key);
            return new Signer(signature, identifier);
        }
    }

    /** What Java says about the chain of a client if `host` is null, else of a server. */
    static String verdict(List<byte[]> trusted, List<byte[]> chain, String host) throws Exception {
        KeyStore store = KeyStore.getInstance("JKS");
        store.load(null, null);
        for (X509Certificate certificate : parsed(trusted)) store.setCertificateEntry("" + store.size(), certificate);
        TrustManagerFactory factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init(store);
        X509ExtendedTrustManager manager = (X509ExtendedTrustManager) factory.getTrustManagers()[0];
        try {
            // This is the type of authentication in TLS 1.3; those of ECDHE in TLS 1.2 have the same rules.
            if (host == null) manager.checkClientTrusted(parsed(chain), "UNKNOWN", new Handshake(""));
            else manager.checkServerTrusted(parsed(chain), "UNKNOWN", new Handshake(host));
            return "accepted";
        } catch (GeneralSecurityException | RuntimeException refusal) {
            return refusal.toString().replaceAll("[^ -~]", " ");
        }
    }

    static X509Certificate[] parsed(List<byte[]> certificates) throws GeneralSecurityException {
        List<X509Certificate> parsed = new ArrayList<>();
        CertificateFactory factory = CertificateFactory.getInstance("X.509");
        for (byte[] der : certificates) parsed.add((X509Certificate) factory.generateCertificate(new ByteArrayInputStream(der)));
        return parsed.toArray(X509Certificate[]::new);
    }

    /** As much of a connection as the trust manager asks for: the host, and whether to check it. */
    static class Handshake extends SSLEngine {
        Handshake(String host) { super(host, 9093); }

        public SSLParameters getSSLParameters() {
            SSLParameters parameters = new SSLParameters();
            parameters.setEndpointIdentificationAlgorithm(getPeerHost().isEmpty() ? "" : "https");
            return parameters;
        }

        public SSLSession getHandshakeSession() {
            return (SSLSession) Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {SSLSession.class},
                (session, method, arguments) -> method.getName().equals("getPeerHost") ? getPeerHost() : "TLSv1.3");
        }

        public SSLEngineResult wrap(ByteBuffer[] from, int offset, int length, ByteBuffer to) { return null; }
        public SSLEngineResult unwrap(ByteBuffer from, ByteBuffer[] to, int offset, int length) { return null; }
        public Runnable getDelegatedTask() { return null; }
        public SSLSession getSession() { return null; }
        public SSLEngineResult.HandshakeStatus getHandshakeStatus() { return null; }
        public String[] getSupportedCipherSuites() { return null; }
        public String[] getEnabledCipherSuites() { return null; }
        public String[] getSupportedProtocols() { return null; }
        public String[] getEnabledProtocols() { return null; }
        public boolean isInboundDone() { return false; }
        public boolean isOutboundDone() { return false; }
        public boolean getUseClientMode() { return false; }
        public boolean getNeedClientAuth() { return false; }
        public boolean getWantClientAuth() { return false; }
        public boolean getEnableSessionCreation() { return false; }
        public void beginHandshake() {}
        public void closeInbound() {}
        public void closeOutbound() {}
        public void setEnabledCipherSuites(String[] suites) {}
        public void setEnabledProtocols(String[] protocols) {}
        public void setUseClientMode(boolean mode) {}
        public void setNeedClientAuth(boolean need) {}
        public void setWantClientAuth(boolean want) {}
        public void setEnableSessionCreation(boolean flag) {}
    }

    static boolean chance(int percent) { return random.nextInt(100) < percent; }

    @SafeVarargs
    static <T> T pick(T... choices) { return choices[random.nextInt(choices.length)]; }

    static <T> T pick(List<T> choices) { return choices.get(random.nextInt(choices.size())); }

    /** A sequence of `least` to `most` elements. */
    static byte[] some(int least, int most, Supplier<byte[]> element) {
        byte[][] elements = new byte[least + random.nextInt(most - least + 1)][];
        Arrays.setAll(elements, index -> element.get());
        return sequence(elements);
    }

    static List<byte[]> encoded(List<Draft> drafts) throws Exception {
        List<byte[]> encoded = new ArrayList<>();
        for (Draft draft : drafts) encoded.add(draft.sign());
        return encoded;
    }

    static String text(List<byte[]> certificates) {
        return String.join(",", certificates.stream().map(Base64.getEncoder()::encodeToString).toList());
    }

    /** A distinguished name of ids and values, the most general first. */
    static List<List<Attribute>> name(String... parts) {
        List<List<Attribute>> name = new ArrayList<>();
        for (int i = 0; i < parts.length; i += 2) name.add(List.of(new Attribute(parts[i], UTF8, parts[i + 1])));
        return name;
    }

    static byte[] encode(List<List<Attribute>> name) {
        return sequence(name.stream().map(component -> der(0x31, component.stream().map(attribute -> {
            String charset = Map.of(BMP, "UTF-16BE", UNIVERSAL, "UTF-32BE").getOrDefault(attribute.tag, "UTF-8");
            return sequence(oid(attribute.id), der(attribute.tag, attribute.value.getBytes(Charset.forName(charset))));
        }).toArray(byte[][]::new))).toArray(byte[][]::new));
    }

    static byte[] email(String text) { return der(0x81, ascii(text)); }

    static byte[] dns(String text) { return der(0x82, ascii(text)); }

    static byte[] uri(String text) { return der(0x86, ascii(text)); }

    static byte[] ip(String literal) { return der(0x87, address(literal)); }

    static byte[] otherName() { return der(0xa0, oid("1.3.6.1.4.1.311.20.2.3"), der(0xa0, der(UTF8, ascii("a@example.com")))); }

    static byte[] network(String literal, int prefix) {
        byte[] address = address(literal), mask = new byte[address.length];
        Arrays.fill(mask, 0, prefix / 8, (byte) -1);
        return der(0x87, address, mask);
    }

    static byte[] address(String literal) {
        try {
            return InetAddress.getByName(literal).getAddress();
        } catch (java.net.UnknownHostException impossible) {
            throw new AssertionError(impossible);
        }
    }

    static byte[] ascii(String text) { return text.getBytes(StandardCharsets.US_ASCII); }

    static byte[] yes() { return der(1, new byte[] {-1}); }

    static byte[] integer(int value) { return der(2, BigInteger.valueOf(value).toByteArray()); }

    /** A bit string with these bits, in ascending order. */
    static byte[] bits(int... set) {
        int length = set.length == 0 ? 0 : set[set.length - 1] + 1;
        byte[] bytes = new byte[(length + 7) / 8];
        for (int bit : set) bytes[bit / 8] |= (byte) (0x80 >> bit % 8);
        return der(3, new byte[] {(byte) (bytes.length * 8 - length)}, bytes);
    }

    static byte[] time(int days) {
        var time = NOW.plus(days, ChronoUnit.DAYS).atOffset(ZoneOffset.UTC);
        String text = DateTimeFormatter.ofPattern("yyyyMMddHHmmss'Z'").format(time);
        return time.getYear() < 2050 ? der(23, ascii(text.substring(2))) : der(24, ascii(text));
    }

    static byte[] oid(String id) {
        try {
            return new org.ietf.jgss.Oid(id).getDER();
        } catch (org.ietf.jgss.GSSException impossible) {
            throw new AssertionError(impossible);
        }
    }

    static byte[] sequence(byte[]... elements) { return der(0x30, elements); }

    static byte[] retag(int tag, byte[] der) {
        der[0] = (byte) tag;
        return der;
    }

    static byte[] der(int tag, byte[]... parts) {
        int length = Arrays.stream(parts).mapToInt(part -> part.length).sum();
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        out.write(tag);
        if (length > 127) out.write(length > 255 ? 0x82 : 0x81);
        if (length > 255) out.write(length >> 8);
        out.write(length);
        for (byte[] part : parts) out.writeBytes(part);
        return out.toByteArray();
    }
}
