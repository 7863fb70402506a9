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
            --override "listeners=PLAINTEXT://$host:9092" --override ottla.http.listener= \
            --override controller.quorum.fetch.timeout.ms=10000 >"node-$id.log" 2>&1 &
        voters+=($!)
    done
    for id in 1 2 3; do
        until grep -qs ' ready ' "node-$id.log"; do sleep 0.05; done
    done
}

# start_node ID HOST [VOTER]: starts a node with the page's settings. The machines are addresses of this one, so each needs
# listeners and a directory of its own. Node 1 has the directory of the single node.
start_node() {
    local id=$1 host=$2
    settings expand-a-single-node-into-a-cluster | sed -e "s/^node.id=.*/node.id=$id/" -e "s|://:|://$host:|" \
        -e "/^controller.quorum.voters=/s/\$/${3:+,$3}/" >"node-$id.properties"
    local own=(--override ottla.http.listener= --override controller.quorum.fetch.timeout.ms=10000)
    [ "$id" = 1 ] || own+=(--override "log.dirs=data-$id")
    "$OTTLA" serve --config "node-$id.properties" "${own[@]}" >"node-$id.log" 2>&1 &
    echo $! >"node-$id.pid"
}

# node_says ID WORDS: waits for a line in the log of a node, and fails if the node ends.
node_says() {
    until grep -qs "$2" "node-$1.log"; do
        kill -0 "$(<"node-$1.pid")" || { cat "node-$1.log"; return 1; }
        sleep 0.05
    done
}

has_broker() {
    until ottla cluster status --verbose | grep -q "^$1 .* running "; do sleep 0.1; done
}

# The cluster of the previous section ends. A group has read from the single node, so there is an internal topic.
before_expand_a_single_node_into_a_cluster() {
    kill -KILL "${voters[@]}"
    wait "${voters[@]}"
    rm -r data-? node-?.log
    ottla
    echo hello | ottla produce greetings || return
    ottla consume greetings --group readers >records || return
    stop-broker
    printf '127.0.0.%s\n' "4 d" "5 e" >>/etc/hosts
    start_node 1 a
    start_node 2 b
    start_node 3 c
    for id in 1 2 3; do
        node_says "$id" ' ready ' && has_broker "$id" || return
    done
}

before_add_or_remove_a_broker() {
    case $1 in
        1)
            # No topic is left with fewer than three replicas, and the records of the single node are there.
            [ -z "$(ottla cluster replicate --json)" ] && ottla consume greetings | cmp - records || return
            start_node 4 d
            node_says 4 ' ready ' && has_broker 4
            ;;
        2)
            ottla topic describe __consumer_offsets --json | grep -q '"leader":4' || return
            # The reader stops the broker when the command asks for that.
            (
                until grep -qs 'waiting for it to stop' "$SANDBOX/output"; do sleep 0.1; done
                kill "$(<node-4.pid)"
            ) &
            ;;
    esac
}

before_change_the_voters() {
    start_node 5 e 5@e:9093
    node_says 5 'node 5 is not a voter'
}
