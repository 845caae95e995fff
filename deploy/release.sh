#!/usr/bin/env bash
# release.sh [root] : builds a release for this machine's architecture in target/artifacts: an archive with the static program, a Debian
# package, an OCI image, an SBOM and their checksums. With `root`, it only puts the files of the image in target/stage, for the Dockerfile.
# It needs Debian 12 or later with what pgo/build.sh needs, and ca-certificates, git, jq and xz-utils. It installs cargo-deb and
# cargo-cyclonedx in target/tools.
#   STATIC_OMBAK            a static program of this commit, built on this machine, that takes the place of the build
#   DEBFULLNAME, DEBEMAIL   the maintainer of the package (default: git's user)
#   SOURCE_DATE_EPOCH       the time of all files (default: that of the last commit)
set -euo pipefail
shopt -s inherit_errexit
[[ $* =~ ^(root)?$ ]] || { sed -n '2,/^set/s/^# //p' "$0" >&2; exit 2; }
program=${STATIC_OMBAK:+$(realpath "$STATIC_OMBAK")}
cd "$(dirname "${BASH_SOURCE[0]}")/.."
umask 022
# shellcheck source=tests/support/server.sh
. tests/support/server.sh
need_tools cargo jq readelf strip dpkg-query

stage=$PWD/target/stage dist=$PWD/target/artifacts tools=$PWD/target/tools
target=$(rustc --print host-tuple)
version=$(cargo metadata --format-version 1 --no-deps | jq -r '.packages[] | select(.name == "ombak").version')
name=ombak-$version-${target%%-*}-linux

fail() { echo "release.sh: $*" >&2; exit 1; }

build() {
    local flags="-C target-feature=+crt-static"
    # These options need LLD, which Rust uses by default only on x86-64. The first two make the compressed program 6% smaller,
    # and the third keeps the hot functions together.
    [[ $target != x86_64-* ]] ||
        flags+=" -C link-arg=-Wl,--bp-compression-sort=both,-z,pack-relative-relocs,-z,keep-text-section-prefix"
    if [ -z "$program" ]; then
        program=$(OPENSSL_STATIC=1 RUSTFLAGS=$flags deploy/pgo/build.sh)
    fi
    [[ $(readelf --dynamic "$program") != *NEEDED* ]] || fail "$program is not static"
    [ "$("$program" --version)" = "ombak $version" ] || fail "$program is not version $version"
    mkdir -p "$stage/usr/bin"
    strip -o "$stage/usr/bin/ombak" "$program"
}

# Prints the licences of all that is linked into the program.
licences() {
    local crates crate dir licence package
    crates=$(cargo tree --locked --edges normal,no-proc-macro --target "$target" --prefix none | cut -d' ' -f1,2)
    cargo metadata --locked --format-version 1 --filter-platform "$target" | jq -r --arg crates "$crates" '
        ($crates | split("\n")) as $linked
        | .packages[] | "\(.name) v\(.version)" as $crate | select(.source and ($crate | IN($linked[])))
        | [$crate, (.manifest_path | rtrimstr("/Cargo.toml")), .license] | @tsv' |
        while IFS=$'\t' read -r crate dir licence; do
            printf '\n==== %s: %s\n\n' "$crate" "$licence"
            find "$dir" -maxdepth 4 -type f -iregex '.*/\(licen[cs]e\|copying\|copyright\|notice\)[^/]*' -print0 | sort -z | xargs -0r cat
        done
    for package in libc6 libssl-dev; do
        printf '\n==== %s\n\n' "$(dpkg-query --show --showformat '${source:Package} ${source:Version}, from Debian' "$package")"
        cat "/usr/share/doc/$package/copyright"
    done
    cat /usr/share/common-licenses/LGPL-2.1
}

documents() {
    mkdir -p "$stage/usr/share/doc/ombak"
    licences | gzip -9n >"$stage/usr/share/doc/ombak/third-party-licences.gz"
}

# The files of the image. The directory `volume` becomes /var/lib/ombak, and belongs to the user.
root() (
    mkdir -p "$stage"/{volume,root/{etc/riak/schemas,tmp,usr/bin,usr/share/doc/ombak,var/lib}}
    install -D -m 644 deploy/image/ombak.toml "$stage/root/etc/ombak/ombak.toml"
    # The bundle in /etc may have authorities that only this machine trusts.
    awk 1 /usr/share/ca-certificates/mozilla/*.crt | install -D -m 644 /dev/stdin "$stage/root/etc/ssl/certs/ca-certificates.crt"
    cp LICENSE "$stage/usr/share/doc/ombak/third-party-licences.gz" "$stage/root/usr/share/doc/ombak"
    cd "$stage/root"
    chmod 1777 tmp
    cp ../usr/bin/ombak usr/bin
    ln -s ombak usr/bin/riak
    ln -s ombak usr/bin/riak-admin
    printf '%s\n' root:x:0:0::/:/nonexistent ombak:x:65532:65532::/var/lib/ombak:/nonexistent >etc/passwd
    printf '%s\n' root:x:0: ombak:x:65532: >etc/group
)

manuals() (
    cd "$stage/usr/share"
    ../bin/ombak man-pages man/man1
    gzip -9n man/man1/*
    mkdir -p bash-completion/completions zsh/vendor-completions fish/vendor_completions.d
    ../bin/ombak completions bash >bash-completion/completions/ombak
    ../bin/ombak completions zsh >zsh/vendor-completions/_ombak
    ../bin/ombak completions fish >fish/vendor_completions.d/ombak.fish
)

pack() { tar --sort=name --mtime "@$SOURCE_DATE_EPOCH" --numeric-owner --owner 0 --group 0 "$@"; }

sbom() {
    local libraries
    # It writes a file beside the manifest of each member of the workspace.
    cargo cyclonedx --quiet --format json --spec-version 1.5 --target "$target" --override-filename release.cdx
    mv release.cdx.json "$stage"
    rm -f {benches/load,tests/fuzz}/release.cdx.json
    # Cargo does not know these.
    libraries=$(dpkg-query --show --showformat '${source:Package} ${source:Version}\n' libc6-dev libssl-dev)
    jq --arg libraries "$libraries" --arg here "file://$PWD" '
        {glibc: "LGPL-2.1-or-later", openssl: "Apache-2.0"} as $licences
        | [$libraries | splits("\n") | split(" ") as [$name, $version] | "pkg:deb/debian/\($name)@\($version | @uri)?arch=source"
            | {type: "library", "bom-ref": ., name: $name, version: $version, purl: ., licenses: [{expression: $licences[$name]}]}] as $more
        | .metadata.component."bom-ref" as $ombak
        | .components += $more
        | (.dependencies[] | select(.ref == $ombak).dependsOn) += ($more | map(.purl))
        | walk(if type == "string" then split($here) | join("file://.") else . end)' "$stage/release.cdx.json" >"$dist/$name.cdx.json"
}

archive() {
    pack --transform "s,^usr,$name,;s,^LICENSE,$name/LICENSE," -c LICENSE -C "$stage" usr | gzip -9n >"$dist/$name.tar.gz"
}

package() {
    printf 'ombak (%s-1) stable; urgency=medium\n\n  * See changelog.gz.\n\n -- %s  %s\n' \
        "$version" "$maintainer" "$(date -uR -d "@$SOURCE_DATE_EPOCH")" >"$stage/changelog"
    cargo deb --quiet --package ombak --no-build --no-strip --compress-system --maintainer "$maintainer" --output "$dist/"
}

# Stores standard input as a blob of the image, and prints its descriptor.
new_blob() { # media-type
    local hash
    cat >blob
    hash=$(sha256sum blob | cut -d' ' -f1)
    echo "{\"mediaType\": \"application/vnd.oci.image.$1\", \"digest\": \"sha256:$hash\", \"size\": $(wc -c <blob)}"
    mv blob "blobs/sha256/$hash"
}

image() (
    local settings=$PWD/deploy/image/config.json layer config manifest
    cd "$stage"
    pack -cf layer.tar -C root etc tmp usr var
    pack -rf layer.tar --owner 65532 --group 65532 --transform s,volume,var/lib/ombak, volume
    mkdir -p image/blobs/sha256
    cd image
    layer=$(gzip -9n <../layer.tar | new_blob layer.v1.tar+gzip)
    config=$(jq --arg created "$(date -u -d "@$SOURCE_DATE_EPOCH" +%FT%TZ)" --arg hash "$(sha256sum <../layer.tar | cut -d' ' -f1)" \
        --arg architecture "$(dpkg --print-architecture | sed s/ppc64el/ppc64le/)" '
        {$created, $architecture, os: "linux", config: ., rootfs: {type: "layers", diff_ids: ["sha256:\($hash)"]}, history: [{$created}]}' \
        "$settings" | new_blob config.v1+json)
    manifest=$(jq '{schemaVersion: 2, mediaType: "application/vnd.oci.image.manifest.v1+json", config: .[0], layers: .[1:]}' \
        <<<"[$config, $layer]" | new_blob manifest.v1+json)
    jq --arg version "$version" '
        .annotations = {"org.opencontainers.image.ref.name": $version, "io.containerd.image.name": "docker.io/library/ombak:\($version)"}
        | {schemaVersion: 2, mediaType: "application/vnd.oci.image.index.v1+json", manifests: [.]}' <<<"$manifest" >index.json
    echo '{"imageLayoutVersion": "1.0.0"}' >oci-layout
    # Docker without containerd's store reads this file instead of the index.
    jq --arg tag "ombak:$version" 'map("blobs/sha256/" + .digest[7:]) | [{Config: .[0], RepoTags: [$tag], Layers: .[1:]}]' \
        <<<"[$config, $layer]" >manifest.json
    pack --mode a+rX -cf "$dist/$name.oci.tar" -- *
)

if [ $# = 0 ]; then
    need_tools git xz
    maintainer="${DEBFULLNAME:-$(git config user.name)} <${DEBEMAIL:-$(git config user.email)}>" || true
    [[ $maintainer = ?*' <'?*'>' ]] || fail "set DEBFULLNAME and DEBEMAIL to the maintainer of the package"
    export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)} PATH=$tools/bin:$PATH
    CARGO_PROFILE_DEV_DEBUG=false cargo install --quiet --locked --debug --root "$tools" --target-dir "$tools/build" \
        cargo-deb@3.8.0 cargo-cyclonedx@0.5.10
fi
rm -rf "$stage"
build
documents
root
[ $# = 0 ] || exit 0

rm -rf "$dist"
mkdir -p "$dist"
manuals
sbom
gzip -9n <"$dist/$name.cdx.json" >"$stage/usr/share/doc/ombak/sbom.cdx.json.gz"
gzip -9n <CHANGELOG.md >"$stage/usr/share/doc/ombak/changelog.gz"
archive
package
image
cd "$dist"
sha256sum -- * >"$stage/SHA256SUMS"
mv "$stage/SHA256SUMS" .
ls -l "$dist"
