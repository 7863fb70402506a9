#!/usr/bin/env bash
# What a reader of docs/quorum.md has done before the commands of a section.

# The machines a, b and c are three addresses of this one, and the reader is on a.
before_start_three_nodes() {
    stop-broker
    printf '127.0.0.%s\n' "1 a" "2 b" "3 c" >>/etc/hosts
    settings start-three-nodes >voter.properties
    local id=0 host
    for host in a b c; do
        id=$((id + 1))
        "$OTTLA" serve --config voter.properties --override "node.id=$id" --override "log.dirs=data-$id" \
            --override "listeners=PLAINTEXT://$host:9092,CONTROLLER://$host:9093" --override ottla.http.listener= \
            --override controller.quorum.fetch.timeout.ms=10000 >"node-$id.log" 2>&1 &
    done
    for id in 1 2 3; do
        until grep -qs ' ready ' "node-$id.log"; do sleep 0.05; done
    done
}
