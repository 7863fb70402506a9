#!/usr/bin/env bash
# What a reader of docs/sasl.md has done before the commands of a section.

before_scram() {
    printf '%s\n' listeners=SASL_PLAINTEXT://localhost:9092 sasl.enabled.mechanisms=SCRAM-SHA-512 >server.properties
    settings clients | sed 's/alice/admin/g' >admin.properties
}

before_the_first_user() {
    stop-broker
}

before_clients() {
    settings plain >server.properties
    ottla --config server.properties
}

# Enters a password when it is asked for one.
ottla() {
    if [ "$1 $2" = "user add" ]; then
        command ottla "$@" <<<bob-secret
    else
        command ottla "$@"
    fi
}
