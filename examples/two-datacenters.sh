#!/usr/bin/env bash
# two-datacenters.sh : starts two datacenters on this machine, each with a Cassandra node and an Ombak server. It edits one
# shopping cart on both sides of a network partition, and shows the merged cart. Nothing is left running afterwards.
# It needs Linux with user namespaces, `ip`, Python 3, Java 17, Maven and 2 GB of memory.
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
# shellcheck source=tests/cassandra/wan/servers.sh
. "$(dirname "${BASH_SOURCE[0]}")/../tests/cassandra/wan/servers.sh"

cart() { # DATACENTER FIELD
    ombak_in "$1" fetch maps/carts alice | python3 -c 'import json, sys; print(json.dumps(json.load(sys.stdin)[sys.argv[1]]))' "$2"
}

edit() { ombak_in "$1" update maps/carts alice "$2" >/dev/null; } # DATACENTER OPERATION

# Repeats a command until its output contains a text, and prints the matching line.
show() { # TEXT COMMAND DATACENTER ARGUMENT...
    local output deadline=$((SECONDS + 120))
    until output=$("${@:2}" 2>&1 || true); [[ $output = *"$1"* ]]; do
        [ $SECONDS -lt $deadline ] || { echo "$3 shows $output instead of $1" >&2; exit 1; }
        sleep 1
    done
    echo "  $3: $(grep -F "$1" <<<"$output")"
}

show_carts() { # EAST [WEST]
    show "$1" cart east value
    show "${2:-$1}" cart west value
}

export OMBAK_CASSANDRA_DATACENTERS=local
serve_in east
serve_in west

echo "Alice puts bread and milk into her cart in the east."
edit east '{"update": {"edits_counter": 1, "items_set": {"add": ["bread", "milk"]}}}'
show_carts '{"edits_counter": 1, "items_set": ["bread", "milk"]}'

echo "The link between the datacenters fails."
wan partition
show 'datacenter west: PROBLEM: unreachable' ombak_in east status

echo "She replaces the milk with tea in the east, and adds coffee in the west."
edit east '{"update": {"edits_counter": 1, "items_set": {"remove": "milk", "add": "tea"}}, "context": '"$(cart east context)}"
edit west '{"update": {"edits_counter": 1, "items_set": {"add": "coffee"}}}'
show_carts '{"edits_counter": 2, "items_set": ["bread", "tea"]}' '{"edits_counter": 2, "items_set": ["bread", "coffee", "milk"]}'

echo "The link is restored, and both datacenters merge the edits."
wan heal
show_carts '{"edits_counter": 3, "items_set": ["bread", "coffee", "tea"]}'
show 'datacenter west: reachable' ombak_in east status
