#!/usr/bin/env bash
# cassandra.sh [DIR] : starts three nodes of Cassandra and three servers on this machine, to try them. Their data and logs are in DIR
# (default: ./ombak-cluster), and stay there for the next start. It needs Linux, Java 17, Maven and 3 GB of memory. At the first
# start, Maven downloads Cassandra. The nodes listen on 127.0.0.1 to 127.0.0.3, without a password.
#   OMBAK   the program (default: the release build, or else `ombak`)
#   CASSANDRA_JAVA   the program of Java 17 (default: the one in /usr/lib/jvm, or else `java`)
set -euo pipefail
[[ ${1:-} != -* ]] || { sed -n '2,/^set/s/^# //p' "$0"; exit 2; }
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
scripts=$root/tests/cassandra
built=$root/target/release/ombak
[ -x "$built" ] || built=ombak
ombak=${OMBAK:-$built}
for program in mvn "$ombak"; do
    command -v "$program" >/dev/null || { echo "no program $program: see $0 --help" >&2; exit 2; }
done
mkdir -p "${1:-ombak-cluster}"
dir=$(cd "${1:-ombak-cluster}" && pwd)
# A second start would stop the nodes of the first when it fails.
exec 9>"$dir/lock"
flock --nonblock 9 || { echo "a cluster already runs on $dir" >&2; exit 1; }

servers=()
stop() {
    # The servers need the nodes to end their leases.
    for pid in ${servers[@]+"${servers[@]}"}; do
        kill "$pid" 2>/dev/null || true
        wait "$pid" 2>/dev/null || true
    done
    "$scripts/stop.sh" "$dir/cassandra"
}
trap stop EXIT
trap exit INT TERM HUP

echo "Starting the nodes. This can take a minute."
# These nodes sync each write to disk before they acknowledge it.
nodes=$("$scripts/start.sh" 3 "$dir/cassandra" 9>&-)

number=0
for name in a b c; do
    number=$((number + 1))
    cat >"$dir/$name.toml" <<END
data_dir = "$dir/$name"
node_name = "$name@127.0.0.1"
pbc_listen = "127.0.0.1:8${number}87"
http_listen = "127.0.0.1:8${number}98"
store = "cassandra"
cassandra_contact_points = "$nodes"
cassandra_datacenter = "datacenter1"
END
    [ "$name" != a ] || "$ombak" --config "$dir/a.toml" cassandra schema --apply
    "$ombak" --config "$dir/$name.toml" serve </dev/null >>"$dir/$name.log" 2>&1 &
    servers+=($!)
done
for name in a b c; do
    "$ombak" --config "$dir/$name.toml" wait-for-service --timeout 60 >/dev/null 2>&1 || { tail -n 5 "$dir"/*.log >&2; exit 1; }
done

cat <<END

The servers have the ports 8187, 8287 and 8387 for Riak's clients, and 8198, 8298 and 8398 for HTTP.
In another terminal, write through one server, kill a node, read through another server, and start the node again:
    $ombak --config $dir/a.toml put users alice 30
    $scripts/node.sh kill 2 $dir/cassandra
    $ombak --config $dir/b.toml get users alice
    $scripts/node.sh start 2 $dir/cassandra
To try a server's failure, kill one of the processes ${servers[*]}, and start it again with the command "serve".
Ctrl-C stops the servers and the nodes.
END
# The nodes keep running when all servers have ended.
sleep infinity 9>&- &
servers+=($!)
wait
