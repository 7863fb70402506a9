#!/usr/bin/env bash
# What a reader of docs/delegation-tokens.md has done before the commands of a section.

before_delegation_tokens() {
    settings delegation-tokens >server.properties
    sed 's/^security.protocol=.*/security.protocol=SASL_PLAINTEXT/; s/ tokenauth="true"//; s/TOKENID/alice/; s/HMAC/alice-secret/' \
        <(settings delegation-tokens 2) >alice.properties
    ottla format --config server.properties --add-scram 'SCRAM-SHA-256=[name=alice,password=alice-secret]'
    ottla --config server.properties
}

# In place of the word HMAC it is given that of the last token that was made.
kafka-delegation-tokens() {
    local output status=0
    output=$(command kafka-delegation-tokens "${@/#HMAC/${hmac-}}") || status=$?
    echo "$output"
    [[ " $* " != *" --create "* ]] || hmac=$(grep -oE '[A-Za-z0-9+/]{80,}={0,2}' <<<"$output")
    return "$status"
}
