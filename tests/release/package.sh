#!/usr/bin/env bash
# package.sh : boots a clean Debian 12 in a container without a network, and installs, upgrades, removes and purges the package there.
# It must run as root. The first run makes that system in target/tools/debian.
set -euo pipefail
# shellcheck source=tests/release/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"
need_root
need_tools lintian debootstrap systemd-nspawn nsenter pgrep curl jq
package=$(echo "$DIST"/*.deb)
clean=target/tools/debian
work=$(mktemp -d)
nspawn=
# SIGTERM makes it shut the system down.
trap '[ -z "$nspawn" ] || { kill "$nspawn"; wait "$nspawn"; } || true; rm -rf --one-file-system "$work"' EXIT

status=0
lintian --allow-root --fail-on error "$package" || status=$?
expect "lintian finds no error" 0 "$status"

if [ ! -e "$clean.done" ]; then
    rm -rf --one-file-system "$clean"
    debootstrap --variant=minbase --include=systemd,adduser,procps bookworm "$clean" >"$work/log" || { cat "$work/log"; exit 1; }
    touch "$clean.done"
fi
cp -a "$clean" "$work/root"
cp "$package" "$work/root/root/new.deb"
# The same package under a lower version stands for an earlier release.
dpkg-deb --raw-extract "$package" "$work/old"
sed -i 's/^Version: .*/&~earlier/' "$work/old/DEBIAN/control"
dpkg-deb -Znone --build "$work/old" "$work/root/root/old.deb" >/dev/null

systemd-nspawn --quiet --directory "$work/root" --boot --private-network --register=no --keep-unit --console=passive \
    >"$work/console" 2>&1 &
nspawn=$!
eventually pgrep -P "$nspawn" -x systemd
init=$(pgrep -P "$nspawn" -x systemd)
inside() { nsenter --target "$init" --all env -i PATH=/usr/sbin:/usr/bin "$@"; }
client() { inside ombak "$@"; }
unit() { inside systemctl show --value --property "$1" ombak; }
http() { nsenter --target "$init" --net curl -sS --noproxy '*' "${@:2}" "http://127.0.0.1:8098$1"; }
eventually inside systemctl is-active multi-user.target

state() { echo "$(unit ActiveState) $(unit UnitFileState)"; }

mkdir "$work/root/etc/riak"
touch "$work/root/etc/riak/riak.conf"
expect "the installation notices Riak" '*because Riak is installed*' "$(inside dpkg --install /root/old.deb 2>&1)"
expect "it leaves the service alone" 'inactive disabled' "$(state)"
inside dpkg --install /root/new.deb
expect "so does an upgrade" 'inactive disabled' "$(state)"
expect "root cannot fill the service's directory" '*sudo -u*' "$(client restore --from /dev/null 2>&1)"
rm -r "$work/root/etc/riak"
# A second Ombak stands for another service.
cp "$work/root/usr/bin/ombak" "$work/root/root/other"
inside dpkg --purge ombak
other() { inside systemd-run --quiet --unit other --service-type notify /root/other --data-dir /root/other-data serve; }
other
expect "the installation notices a busy port" '*because port 8087 is in use*' "$(inside dpkg --install /root/old.deb 2>&1)"
expect "it leaves the service alone" 'inactive disabled' "$(state)"
inside systemctl enable --now ombak || true
expect "a start on a busy port is not repeated" 'failed enabled 78 0' "$(state) $(unit ExecMainStatus) $(unit NRestarts)"
inside dpkg --install /root/new.deb
expect "an upgrade disables a service whose port is taken" disabled "$(unit UnitFileState)"
inside systemctl stop other
inside dpkg --purge ombak
inside systemctl reset-failed

inside dpkg --install /root/old.deb
# No command here waits for the server: systemd must have done that.
expect "the server is ready when the installation ends" 'TRUE *' "$(client ringready)"
expect "the unit is active and enabled" 'active enabled' "$(state)"
pid=$(unit MainPID)
expect "the server runs as its user" ombak "$(inside ps -o user= "$pid")"
expect "it has no capabilities, and a filter for calls" '*CapBnd:?0000000000000000*NoNewPrivs:?1*' "$(inside cat "/proc/$pid/status")"
expect "its /etc is read-only" '*Read-only file system' "$(inside nsenter --target "$pid" --mount touch /etc/new 2>&1)"
expect "systemd finds no fault in the unit" '' "$(inside systemd-analyze verify --man=no ombak.service 2>&1)"
expect "systemd rates its exposure below 2" '*: [01].? *' "$(inside systemd-analyze security ombak.service | tail -1)"
add_visit client
expect_visits "it serves a map" 1 client
inside systemctl reload ombak
expect "a reload keeps the process" "pong $pid" "$(client ping) $(unit MainPID)"
inside kill -KILL "$pid"
eventually client ringready
expect_visits "systemd starts it again after a crash" 1 client

echo 'mapreduce_javascript = true' >>"$work/root/etc/ombak/ombak.toml"
configuration=$(cksum <"$work/root/etc/ombak/ombak.toml")
pid=$(unit MainPID)
inside dpkg --install /root/new.deb
expect "an upgrade restarts the server" "!(0|$pid)" "$(unit MainPID)"
expect "it keeps the configuration" "$configuration" "$(cksum <"$work/root/etc/ombak/ombak.toml")"
add_visit client
expect_visits "it keeps the map" 2 client
client put notes a 20
expect "JavaScript runs within the unit's limits" '\[21\]' "$(http /mapred -H 'Content-Type: application/json' -d '{"inputs": [["notes", "a"]],
    "query": [{"map": {"language": "javascript", "source": "function(o) { return [1 + Number(o.values[0].data)]; }"}}]}')"
inside runuser -u ombak -- ombak backup --checkpoint /var/lib/ombak/checkpoint
expect "a checkpoint beside the data has hard links" '?*' "$(find "$work/root/var/lib/ombak/checkpoint" -type f -links +1)"
inside journalctl --unit ombak --output cat >"$work/journal"
expect "the journal has the server's output" '*data in /var/lib/ombak/data*' "$(cat "$work/journal")"
expect "it has no warnings" '' "$(grep -E 'WARN|ERROR' "$work/journal")"

for riak_conf in 'platform_data_dir = /var/lib/riak' 'ring_size = 64'; do
    client config convert - <<<"$riak_conf" >"$work/root/etc/ombak/ombak.toml"
    inside systemctl restart ombak
    expect_visits "the service keeps its map with a converted '$riak_conf'" 2 client
    expect "commands find it" pong "$(client ping)"
done
expect_refusal() { # what pattern configuration
    echo "$3" >"$work/root/etc/ombak/ombak.toml"
    inside systemctl reset-failed ombak
    expect "$1" 1 "$(inside systemctl restart ombak 2>/dev/null || echo $?)"
    inside systemctl stop ombak
    inside journalctl --sync
    expect "the journal says why" "$2" "$(inside journalctl --unit ombak --output cat)"
}
expect_refusal "a read-only data directory is refused" '*ReadWritePaths=/srv/ombak*' 'data_dir = "/srv/ombak"'
expect_refusal "a read-only archive is refused" '*ReadWritePaths=/var/backups/ombak*' 'archive_url = "file:///var/backups/ombak"'
expect_refusal "a temporary archive is refused" '*PrivateTmp*' 'archive_url = "file:///var/tmp/ombak"'
echo 'ring_size = 64' >"$work/root/etc/ombak/ombak.toml"
configuration=$(cksum <"$work/root/etc/ombak/ombak.toml")
inside systemctl start ombak

inside dpkg --remove ombak
expect "a removal stops the server" 0 "$(inside pgrep --count -x ombak)"
expect "it keeps the configuration" "$configuration" "$(cksum <"$work/root/etc/ombak/ombak.toml")"
inside dpkg --purge ombak
expect "a purge removes the configuration" '*No such file*' "$(inside ls /etc/ombak 2>&1)"
inside dpkg --install /root/new.deb
expect_visits "the map outlives a removal and a purge" 2 client
summary
