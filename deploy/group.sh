#!/usr/bin/env bash
# group.sh [--groups 2] [DIR] : starts etcd and a group of three members on this machine, to try it. With `--groups 2`, two such groups
# share the partitions. Their data and logs are in DIR (default: ./ombak-group, or ./ombak-groups for two), and stay there for the next
# start. It needs the program `etcd`, which Debian has as `etcd-server`.
#   OMBAK     the program (default: the release build, or else `ombak`)
#   ADDRESS   the loopback address of all servers (default: 127.0.0.1)
set -euo pipefail
names=(a b c) dir=ombak-group
if [ "${1:-}" = --groups ] && [[ ${2:-} = [12] ]]; then
    [ "$2" = 1 ] || names+=(d e f) dir=ombak-groups
    shift 2
fi
[[ $# -le 1 && ${1:-} != -* ]] || { sed -n '2,/^set/s/^# //p' "$0"; exit 2; }
dir=${1:-$dir}
host=${ADDRESS:-127.0.0.1}
built=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)/target/release/ombak
[ -x "$built" ] || built=ombak
ombak=${OMBAK:-$built}
for program in etcd "$ombak"; do
    command -v "$program" >/dev/null || { echo "no program $program: see $0 --help" >&2; exit 2; }
done

members=()
etcd=
stop() {
    # The members need etcd to hand over.
    for pid in ${members[@]+"${members[@]}"} $etcd; do
        kill "$pid" 2>/dev/null || true
        wait "$pid" 2>/dev/null || true
    done
}
trap stop EXIT
trap exit INT TERM

mkdir -p "$dir"
# In process groups of their own, the servers do not get Ctrl-C, and can be stopped in order.
set -m
# Debian's service has the ports 2379 and 2380.
url=http://$host:23790 peer=http://$host:23800
etcd --data-dir "$dir/etcd" --listen-client-urls "$url" --advertise-client-urls "$url" --listen-peer-urls "$peer" \
    --initial-advertise-peer-urls "$peer" --initial-cluster "default=$peer" </dev/null >>"$dir/etcd.log" 2>&1 &
etcd=$!

number=0
for name in "${names[@]}"; do
    number=$((number + 1))
    case ${#names[@]}$name in
        3?) group='group_name = "demo"' ;;
        6[a-c]) group=$'group_name = "lower"\ngroup_cluster = "demo"\ngroup_partitions = "1-4"' ;;
        *) group=$'group_name = "upper"\ngroup_cluster = "demo"\ngroup_partitions = "5-8"' ;;
    esac
    cat >"$dir/$name.toml" <<END
data_dir = "$(cd "$dir" && pwd)/$name"
group_etcd_endpoints = ["$url"]
$group
group_member = "$name"
grpc_listen = "$host:568$number"
http_listen = "$host:818$number"
END
    "$ombak" --config "$dir/$name.toml" serve </dev/null >>"$dir/$name.log" 2>&1 &
    members+=($!)
done
set +m
for name in "${names[@]}"; do
    "$ombak" --config "$dir/$name.toml" wait-for-service --timeout 60 >/dev/null 2>&1 || { tail -n 5 "$dir"/*.log >&2; exit 1; }
done

"$ombak" --config "$dir/a.toml" map group status || true
primary=$({ "$ombak" --config "$dir/a.toml" map group status --json || true; } | sed -n 's/^  "primary": "\(.\)".*/\1/p')
[ "$primary" = a ] && other=b || other=a
cat <<END

In another terminal, write, stop the primary, see who has taken over, and start it again:
    $ombak --config $dir/$primary.toml map put users alice 30
    $ombak --config $dir/$primary.toml stop
    $ombak --config $dir/$other.toml map group status
    $ombak --config $dir/$primary.toml serve
Ctrl-C stops all that this script has started.
END
wait "$etcd"
