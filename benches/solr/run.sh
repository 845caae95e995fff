#!/usr/bin/env bash
# run.sh : measures the build and the queries of `cargo bench --bench search` on Solr, which runs inside its client, without a cache of
# results. So it reads no store, and needs no HTTP. It needs Java and Maven.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mvn -B -q dependency:copy-dependencies "-DoutputDirectory=$work/jars"
javac -proc:none -Xlint:all,-path,-classfile -Werror -cp "$work/jars/*" -d "$work" Bench.java
mkdir -p "$work/home/maps"
cp -r conf "$work/home/maps"
echo '<solr/>' >"$work/home/solr.xml"
touch "$work/home/maps/core.properties"
java -Xmx1g "-Dsolr.install.dir=$work" -cp "$work:$work/jars/*" Bench "$work/home"
