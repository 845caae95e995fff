#!/usr/bin/env bash
# java.sh : runs JavaAccept.java with the unmodified riak-client 2.1.1 from Maven Central. The script starts a server for the commands, and
# then one that requires logins. OldJavaAccept.java has the client 1.4.4 over HTTP.
# Each part prints 'N passed, N failed'. The exit code is 0 only if nothing failed.
#   OMBAK   the program (default: target/release/ombak)
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
# shellcheck source=tests/support/server.sh
. tests/support/server.sh
need_program
need_tools java javac mvn openssl flock
here=tests/suites/clients

work=$(mktemp -d)
trap 'kill_server; rm -rf "$work"' EXIT
# In so short a run, the optimising compiler costs more than it saves.
export JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1

# examples.sh takes the same lock, so that only one Maven downloads these jars.
flock examples/java mvn -B -q -f examples/java/pom.xml dependency:copy-dependencies "-DoutputDirectory=$work/jars"
javac -encoding UTF-8 -Xlint:all -Werror -cp "$work/jars/*" -d "$work/classes" "$here/JavaAccept.java"
accept() { timeout -k 5 300 java @examples/java/jvm.options -cp "$work/classes:$work/jars/*" JavaAccept "$PORT" "$@"; }

start_server "$work/commands"
"$here/setup-types.sh" "$OMBAK" "$work/commands/data"
accept
flock examples/java mvn -B -q -f "$here/old-java.xml" dependency:copy-dependencies "-DoutputDirectory=$work/old-jars"
javac -encoding UTF-8 -cp "$work/old-jars/*" -d "$work/classes" "$here/OldJavaAccept.java"
# That client encodes keys for URLs in the default charset.
timeout -k 5 300 java -Dfile.encoding=UTF-8 -cp "$work/classes:$work/old-jars/*" OldJavaAccept "$HTTP_PORT"
stop_server
expect_no_warnings "$work/commands"

certificates=$work/certificates
"$here/make-ca.sh" "$certificates"
cat >"$work/users" <<'C'
add-user riakpass password=Test1234
add-user riakuser
add-source riakpass 127.0.0.0/8 password
add-source riakuser 127.0.0.0/8 certificate
grant riak_kv.get,riak_kv.put on default open to all
enable
C
export OMBAK_SECURITY_FILE=$work/users OMBAK_TLS_CA_FILE=$certificates/cacert.pem
export OMBAK_TLS_CERTIFICATE_FILE=$certificates/riak-test-cert.pem OMBAK_TLS_KEY_FILE=$certificates/riak-test-key.pem
start_server "$work/logins"
accept "$certificates"
stop_server
expect_no_warnings "$work/logins"
