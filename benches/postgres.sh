# shellcheck shell=bash disable=SC2034,SC2154
# The PostgreSQL server of compare.sh, which sources this file and shares its variables. A map is one jsonb value, and its
# set is a nested object. The server has its default settings, apart from the memory and the size of its log.

as_postgres() { # command...
    # PostgreSQL refuses to run as root.
    if [ "$(id -u)" = 0 ]; then setpriv --reuid=65534 --regid=65534 --clear-groups "$@"; else "$@"; fi
}

sql() { psql --quiet --no-psqlrc --set ON_ERROR_STOP=1 --host 127.0.0.1 --port "${port[postgres]}" bench bench; }

start_postgres() { # bytes of memory
    local data=$work/postgres
    install -d -m 777 "$data"
    chmod go+x "$work"
    (cd /; as_postgres initdb --username bench --auth trust --no-locale "$data/data") >"$work/postgres.log"
    port[postgres]=$((20000 + RANDOM % 10000))
    (cd /; as_postgres pg_ctl start --wait --pgdata "$data/data" --log "$data/log" --options \
        "-p ${port[postgres]} -h 127.0.0.1 -k '' -c shared_buffers=$(($1 >> 20))MB -c max_wal_size=4GB") >>"$work/postgres.log"
    pid[postgres]=$(head -1 "$data/data/postmaster.pid")
    createdb --host 127.0.0.1 --port "${port[postgres]}" --username bench bench
    [[ ! ${cases[*]} =~ map ]] || fill_postgres_maps
    [[ ! ${cases[*]} =~ query|indexed ]] || fill_postgres_orders
}

fill_postgres_orders() {
    local last=$((keys[postgres] - 1))
    sql <<SQL
CREATE TABLE orders (key text PRIMARY KEY, value jsonb NOT NULL) WITH (fillfactor = 90);
INSERT INTO orders
    SELECT key, jsonb_build_object('customer', 'customer-' || lpad((number / 100)::text, 12, '0'),
        'placed', (1e12 + random() * 1e12)::bigint, 'state', 'open', 'note', key || ' ' || key)
    FROM generate_series(0, $last) number, concat('key-', lpad(number::text, 12, '0')) key;
CREATE INDEX ON orders ((value ->> 'customer'), ((value -> 'placed')::bigint));
VACUUM ANALYZE orders;
CHECKPOINT;
SQL
    cat >"$work/query.sql" <<SQL
\\set customer random(0, $last) / 100
SELECT key, value FROM orders WHERE value ->> 'customer' = 'customer-' || lpad(:customer, 12, '0')
    ORDER BY (value -> 'placed')::bigint DESC LIMIT 20;
SQL
    cat >"$work/indexed.sql" <<SQL
\\set key random(0, $last)
\\set placed random(1000000000000, 1999999999999)
UPDATE orders SET value = jsonb_set(value, '{placed}', to_jsonb(:placed::bigint)) WHERE key = 'key-' || lpad(:key, 12, '0');
SQL
}

fill_postgres_maps() {
    sql <<SQL
CREATE TABLE maps (key text PRIMARY KEY, value jsonb NOT NULL) WITH (fillfactor = 90);
INSERT INTO maps
    SELECT 'key-' || lpad(number::text, 12, '0'), jsonb_build_object('visits', 1, 'name', md5(number::text) || repeat('v', 32),
        'active', true, 'tags', (SELECT jsonb_object_agg('member-' || lpad(m::text, 12, '0'), true) FROM generate_series(0, 9) m))
    FROM generate_series(0, ${keys[postgres]} - 1) number;
VACUUM ANALYZE maps;
CHECKPOINT;
SQL
    cat >"$work/map.sql" <<SQL
\\set key random(0, ${keys[postgres]} - 1)
\\set member random(0, 9)
\\set name random(0, 1000000000000)
INSERT INTO maps VALUES ('key-' || lpad(:key, 12, '0'), jsonb_build_object('visits', 1, 'name', rpad(:name, 64, 'v'),
        'active', true, 'tags', jsonb_build_object('member-' || lpad(:member, 12, '0'), true)))
    ON CONFLICT (key) DO UPDATE SET value = maps.value || excluded.value || jsonb_build_object(
        'visits', (maps.value -> 'visits')::bigint + 1, 'tags', (maps.value -> 'tags') || (excluded.value -> 'tags'));
SQL
}

stop_postgres() {
    [ -n "${pid[postgres]:-}" ] || return 0
    signal_server postgres CONT
    (cd /; as_postgres pg_ctl stop --silent --mode immediate --pgdata "$work/postgres/data")
}

signal_server() { # server signal
    pkill "-$2" --parent "${pid[$1]}" || true
    kill "-$2" "${pid[$1]}"
}

# Sets rate.
load_postgres() { # workload connections seconds
    pgbench --host 127.0.0.1 --port "${port[postgres]}" --username bench --no-vacuum --protocol prepared \
        --file "$work/$1.sql" --client "$2" --time "$3" bench >"$work/run"
    rate=$(sed -nE 's/^tps = ([0-9]+).*/\1/p' "$work/run")
}
