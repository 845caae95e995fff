#!/usr/bin/env bash
# unprivileged.sh COMMAND... : runs a command without privileges. If the caller is root, the command runs as `nobody`,
# with no capabilities and only the system's programs in PATH. Cargo uses this script as the runner of test binaries.
set -euo pipefail
[ "$(id -u)" = 0 ] || exec "$@"
as_nobody=(setpriv --reuid nobody --regid "$(id -g nobody)" --clear-groups --bounding-set -all --no-new-privs)
checkout=$(pwd -P)

if ! "${as_nobody[@]}" test -r "$checkout/Cargo.toml"; then
    # The checkout is below a private directory such as /root. In a new mount namespace, replace that directory by one
    # that contains only the checkout. Permissions on the real directory do not change.
    [ -n "${IN_MOUNT_NAMESPACE:-}" ] || IN_MOUNT_NAMESPACE=1 exec unshare --mount "$0" "$@"
    private=$checkout
    until "${as_nobody[@]}" test -x "$(dirname "$private")"; do private=$(dirname "$private"); done
    mount -t tmpfs -o mode=755 tmpfs "$private"
    mkdir -p "$checkout"
    # The working directory is still the real checkout, whose own mode may be private too.
    for entry in * .[!.]*; do
        if [ -d "$entry" ]; then mkdir "$checkout/$entry"; else touch "$checkout/$entry"; fi
        mount --no-canonicalize --rbind "$entry" "$checkout/$entry"
    done
    cd "$checkout"
fi
"${as_nobody[@]}" test -w "${TMPDIR:-/tmp}" || unset TMPDIR
ulimit -Sn 1024
exec "${as_nobody[@]}" env HOME=/nonexistent USER=nobody PATH=/usr/local/bin:/usr/bin:/bin "$@"
