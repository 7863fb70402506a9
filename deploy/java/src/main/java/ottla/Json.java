package ottla;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Reads the JSON that the broker writes. A library could clash with the version that the application uses. */
final class Json {
    /** A string, a bracket, or any other value. Commas and colons are skipped. */
    private static final Pattern TOKEN = Pattern.compile("\"(?:[^\"\\\\]++|\\\\.)*+\"|[\\[\\]{}]|[\\w.+-]+");
    private static final Pattern ESCAPE = Pattern.compile("\\\\(?:u(....)|.)");

    private Json() {}

    /** Returns a map, a list, a string or null. Numbers stay text. */
    static Object parse(String text) {
        var tokens = TOKEN.matcher(text);
        tokens.find();
        return value(tokens);
    }

    static String quote(String text) {
        var quoted = new StringBuilder("\"");
        text.chars().forEach(it -> quoted.append(String.format("\\u%04x", it)));
        return quoted.append('"').toString();
    }

    private static Object value(Matcher tokens) {
        var token = tokens.group();
        if (token.equals("[")) {
            var list = new ArrayList<Object>();
            while (tokens.find() && !tokens.group().equals("]")) {
                list.add(value(tokens));
            }
            return list;
        }
        if (token.equals("{")) {
            var map = new LinkedHashMap<Object, Object>();
            while (tokens.find() && !tokens.group().equals("}")) {
                var key = value(tokens);
                tokens.find();
                map.put(key, value(tokens));
            }
            return map;
        }
        if (!token.startsWith("\"")) {
            return token.equals("null") ? null : token;
        }
        return ESCAPE.matcher(token.substring(1, token.length() - 1)).replaceAll(escape -> Matcher.quoteReplacement(
            escape.group(1) == null ? escape.group().translateEscapes() : Character.toString(Integer.parseInt(escape.group(1), 16))));
    }
}
