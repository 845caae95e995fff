# shellcheck shell=bash disable=SC2034,SC2154
# The PostgreSQL server of compare.sh, which sources this file and shares its variables. A map is one jsonb value, and its
# set is a nested object. The server has its default settings, apart from the memory and the size of its log.

as_postgres() { # command...
    # PostgreSQL refuses to run as root.
    if [ "$(id -u)" = 0 ]; then setpriv --reuid=65534 --regid=65534 --clear-groups "$@"; else "$@"; fi
}

sql() { psql --quiet --no-psqlrc --set ON_ERROR_STOP=1 --host 127.0.0.1 --port "${port[postgres]}" bench bench; }

start_postgres() { # bytes of memory
    local data=$work/postgres table
    install -d -m 777 "$data"
    chmod go+x "$work"
    (cd /; as_postgres initdb --username bench --auth trust --no-locale "$data/data") >"$work/postgres.log"
    port[postgres]=$((20000 + RANDOM % 10000))
    (cd /; as_postgres pg_ctl start --wait --pgdata "$data/data" --log "$data/log" --options \
        "-p ${port[postgres]} -h 127.0.0.1 -k '' -c shared_buffers=$(($1 >> 20))MB -c max_wal_size=4GB") >>"$work/postgres.log"
    pid[postgres]=$(head -1 "$data/data/postmaster.pid")
    createdb --host 127.0.0.1 --port "${port[postgres]}" --username bench bench
    for table in maps large orders; do
        sql <<<"CREATE TABLE $table (key text PRIMARY KEY, value jsonb NOT NULL) WITH (fillfactor = 90)"
    done
    sql <<<"CREATE INDEX ON orders ((value ->> 'customer'), ((value -> 'placed')::bigint))"
    define_statements
}

fill_postgres() { # workload keys
    local table value
    case $1 in
        fill-map) table=maps value="jsonb_build_object('visits', 1, 'name', md5(random()::text) || repeat('v', 32), 'active', true,
            'tags', (SELECT jsonb_object_agg('member-' || lpad(m::text, 12, '0'), true) FROM generate_series(0, 9) m))" ;;
        large) table=large value="(SELECT jsonb_object_agg('field-' || lpad(f::text, 5, '0'), 'value-' || left(md5(random()::text), 12))
            FROM generate_series(0, 9999) f)" ;;
        fill-orders) table=orders value="jsonb_build_object('customer', 'customer-' || lpad((number / 100)::text, 12, '0'),
            'placed', (1e12 + random() * 1e12)::bigint, 'state', 'open', 'note', key || ' ' || key)" ;;
    esac
    sql <<SQL
INSERT INTO $table SELECT key, $value FROM generate_series(0, $2 - 1) number, concat('key-', lpad(number::text, 12, '0')) key
    ON CONFLICT (key) DO UPDATE SET value = excluded.value;
VACUUM ANALYZE $table;
CHECKPOINT;
SQL
}

# Writes a statement for the libraries, and a script in which pgbench passes the arguments and counts the rows of a read.
define() { # workload objects rows statement argument...
    local script=$4 number=0 argument
    echo "$4" >"$STATEMENTS/$1.sql"
    for argument in "${@:5}"; do script=${script//\$$((++number))/"($argument)"}; done
    case $3 in
        0) ;;
        1) script+=' \gset read_' ;;
        *) script="\\set found 0
            SELECT *, row_number() OVER () AS found FROM ($script) selected \\aset
            \\set checked CASE WHEN :found = $3 THEN 0 ELSE 1 / 0 END" ;;
    esac
    printf '%s\n' "\\set stride :keys / $2" '\set number random(0, :stride - 1)' '\set member random(0, 9)' \
        '\set random random(1000000000000, 1999999999999)' "$script" >"$STATEMENTS/$1.pgbench"
}

# shellcheck disable=SC2016 # $1 is a parameter of a statement
define_statements() {
    export STATEMENTS=$work
    local key="'key-' || lpad(:number, 12, '0')" name="rpad(:random, 64, 'v')" member="'member-' || lpad(:member, 12, '0')"
    local update="INSERT INTO maps SELECT key, jsonb_build_object('visits', 1, 'name', name, 'active', true,
            'tags', jsonb_build_object(member, true)) FROM SOURCE AS updates (key, name, member)
        ON CONFLICT (key) DO UPDATE SET value = maps.value || excluded.value || jsonb_build_object(
            'visits', (maps.value -> 'visits')::bigint + 1, 'tags', (maps.value -> 'tags') || (excluded.value -> 'tags'))"
    local several="ARRAY(SELECT 'key-' || lpad((:number + n * :stride)::text, 12, '0') FROM generate_series(0, COUNT - 1) n)" workload
    define map 1 0 "${update/SOURCE/'(VALUES ($1::text, $2::text, $3::text))'}" "$key" "$name" "$member"
    for workload in transaction:2 batch:1000; do
        local count=${workload#*:}
        define "${workload%:*}" "$count" 0 "${update/SOURCE/'unnest($1::text[], $2::text[], $3::text[])'}" \
            "${several/COUNT/$count}" "array_fill($name, ARRAY[$count])" "array_fill($member, ARRAY[$count])"
    done
    define fetch-map 1 1 'SELECT key, value FROM maps WHERE key = $1' "$key"
    define fetch-100 100 100 'SELECT key, value FROM maps WHERE key = ANY($1::text[])' "${several/COUNT/100}"
    define list 1 :keys 'SELECT key, value FROM maps ORDER BY key'
    define large 1 0 'INSERT INTO large VALUES ($1, $2::jsonb) ON CONFLICT (key) DO UPDATE SET value = large.value || excluded.value' \
        "$key" "replace('{$(seq -s , -f '"field-%05g":"value-N"' 0 9999)}', 'N', right(:random, 12))"
    define fetch-large 1 1 'SELECT key, value FROM large WHERE key = $1' "$key"
    define query 1 20 "SELECT key, value FROM orders WHERE value ->> 'customer' = \$1 ORDER BY (value -> 'placed')::bigint DESC LIMIT 20" \
        "'customer-' || lpad((:number / 100)::text, 12, '0')"
    define indexed 1 0 "UPDATE orders SET value = jsonb_set(value, '{placed}', to_jsonb(\$2::bigint)) WHERE key = \$1" "$key" :random
}

stop_postgres() {
    [ -n "${pid[postgres]:-}" ] || return 0
    signal_server postgres CONT
    (cd /; as_postgres pg_ctl stop --silent --mode immediate --pgdata "$work/postgres/data")
}

# Prints the number of requests and their rate.
load_postgres() { # workload keys connections seconds
    pgbench --host 127.0.0.1 --port "${port[postgres]}" --username bench --no-vacuum --protocol prepared \
        --file "$STATEMENTS/$1.pgbench" --define "keys=$2" --client "$3" --time "$4" bench |
        sed -nE 's/^(number of transactions actually processed:|tps =) ([0-9.]+).*/\2/p' | xargs
}
