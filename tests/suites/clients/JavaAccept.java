import com.basho.riak.client.api.*;
import com.basho.riak.client.api.annotations.*;
import com.basho.riak.client.api.cap.*;
import com.basho.riak.client.api.commands.buckets.*;
import com.basho.riak.client.api.commands.datatypes.*;
import com.basho.riak.client.api.commands.indexes.*;
import com.basho.riak.client.api.commands.kv.*;
import com.basho.riak.client.api.commands.mapreduce.*;
import com.basho.riak.client.api.commands.mapreduce.filters.*;
import com.basho.riak.client.api.commands.search.*;
import com.basho.riak.client.api.commands.timeseries.Query;
import com.basho.riak.client.core.*;
import com.basho.riak.client.core.operations.PingOperation;
import com.basho.riak.client.core.query.*;
import com.basho.riak.client.core.query.functions.Function;
import com.basho.riak.client.core.query.indexes.BigIntIndex;
import com.basho.riak.client.core.query.indexes.LongIntIndex;
import com.basho.riak.client.core.query.indexes.StringBinIndex;
import com.basho.riak.client.core.query.links.RiakLink;
import com.basho.riak.client.core.query.search.*;
import com.basho.riak.client.core.util.BinaryValue;
import java.io.File;
import java.io.FileInputStream;
import java.math.BigInteger;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.*;
import java.util.concurrent.ExecutionException;
import java.util.stream.*;

/**
 * JavaAccept PORT [CERTIFICATES] : checks each family of the Java client's commands against a new server on this machine. With the
 * folder of certificates, it checks logins instead. java.sh prepares the servers.
 */
public class JavaAccept {
    static int port;
    static RiakClient client;
    static int passed;
    static int failed;

    public static void main(String[] args) throws Exception {
        port = Integer.parseInt(args[0]);
        if (args.length > 1) {
            logins(args[1]);
        } else {
            client = connect(new RiakNode.Builder());
            objects();
            manyObjects();
            properties();
            indexes();
            dataTypes();
            mapReduce();
            search();
            absentFeatures();
        }
        System.out.println(passed + " passed, " + failed + " failed");
        System.exit(failed == 0 && passed > 0 ? 0 : 1);
    }

    static void objects() {
        check("ping", () -> {
            var ping = client.getRiakCluster().execute(new PingOperation());
            ping.await();
            same(true, ping.isSuccess());
        });
        check("an object keeps its bytes and metadata", () -> {
            var at = new Location(new Namespace("objects"), BinaryValue.create(new byte[] {0, -1, '/'}));
            var bytes = new byte[1 << 20];
            new Random(1).nextBytes(bytes);
            var object = new RiakObject().setValue(BinaryValue.create(bytes)).setContentType("image/png");
            var link = new RiakLink("people", "bob", "friend");
            object.getUserMeta().put("owner", "alice");
            object.getLinks().addLink(link);
            object.getIndexes().getIndex(LongIntIndex.named("size")).add(List.of(-1L, 7L));
            run(store(at, object).withOption(StoreValue.Option.W, Quorum.allQuorum()).build());
            var read = run(new FetchValue.Builder(at).withOption(FetchValue.Option.R, Quorum.oneQuorum()).build()).getValue(RiakObject.class);
            same(true, Arrays.equals(bytes, read.getValue().getValue()));
            same("image/png", read.getContentType());
            same("alice", read.getUserMeta().get("owner"));
            same(Set.of(link), read.getLinks().getLinks());
            same(Set.of(-1L, 7L), read.getIndexes().getIndex(LongIntIndex.named("size")).values());
            same(true, read.getLastModified() > 0 && !read.getVTag().isEmpty());
        });
        check("a missing key is not found", () -> same(true, fetch(at("default", "objects", "missing")).isNotFound()));
        check("the server makes a key", () -> {
            var bucket = new Namespace("objects");
            var key = run(new StoreValue.Builder(text("new")).withNamespace(bucket).build()).getGeneratedKey();
            same(List.of("new"), values(fetch(new Location(bucket, key))));
        });
        check("a put returns the body, and a fetch only the head", () -> {
            var at = at("default", "objects", "head");
            same(List.of("body"), values(run(store(at, text("body")).withOption(StoreValue.Option.RETURN_BODY, true).build())));
            var head = run(new FetchValue.Builder(at).withOption(FetchValue.Option.HEAD, true).build());
            same(false, head.getValues().get(0).hasValue());
            same("text/plain", head.getValues().get(0).getContentType());
        });
        check("conditions", () -> {
            var at = at("plain", "objects", "conditions");
            run(store(at, text("1")).withOption(StoreValue.Option.IF_NONE_MATCH, true).build());
            refused("match_found", store(at, text("no")).withOption(StoreValue.Option.IF_NONE_MATCH, true).build());
            var clock = fetch(at).getVectorClock();
            var ifModified = new FetchValue.Builder(at).withOption(FetchValue.Option.IF_MODIFIED, clock);
            same(true, run(ifModified.build()).isUnchanged());
            run(store(at, text("2")).withVectorClock(clock).withOption(StoreValue.Option.IF_NOT_MODIFIED, true).build());
            refused("modified", store(at, text("no")).withVectorClock(clock).withOption(StoreValue.Option.IF_NOT_MODIFIED, true).build());
            same(List.of("2"), values(run(ifModified.build())));
        });
        check("a put with the clock resolves siblings", () -> {
            var at = at("plain", "objects", "siblings");
            run(store(at, text("a")).build());
            run(store(at, text("b")).build());
            var both = fetch(at);
            same(List.of("a", "b"), values(both));
            run(store(at, text("ab")).withVectorClock(both.getVectorClock()).build());
            same(List.of("ab"), values(fetch(at)));
        });
        check("UpdateValue changes an annotated class without siblings", () -> {
            var at = at("plain", "people", "alice");
            for (int i = 0; i < 3; i++) {
                run(new UpdateValue.Builder(at).withUpdate(new Visit()).build());
            }
            var read = fetch(at);
            same(1, read.getNumberOfValues());
            var person = read.getValue(Person.class);
            same(List.of("alice", 3, "Denpasar"), List.of(person.key, person.visits, person.city));
        });
        check("delete", () -> {
            var at = at("plain", "objects", "deleted");
            run(store(at, text("a")).build());
            var read = fetch(at);
            same(List.of("a"), values(read));
            run(new DeleteValue.Builder(at).withVClock(read.getVectorClock()).build());
            same(true, fetch(at).isNotFound());
        });
        check("an unknown type is refused", () -> refused("no_type", new FetchValue.Builder(at("nothing", "b", "k")).build()));
    }

    public static class Person {
        @RiakKey public String key;
        @RiakVClock public VClock clock;
        @RiakIndex(name = "city") public String city = "Denpasar";
        public int visits;
    }

    public static class Visit extends UpdateValue.Update<Person> {
        @Override
        public Person apply(Person stored) {
            var person = stored == null ? new Person() : stored;
            person.visits++;
            return person;
        }
    }

    static void manyObjects() {
        var bucket = new Namespace("no_siblings", "many");
        var keys = IntStream.range(1000, 1300).mapToObj(String::valueOf).collect(Collectors.toList());
        var locations = map(keys, key -> new Location(bucket, key));
        check("concurrent puts and MultiFetch", () -> {
            for (var put : map(locations, at -> client.executeAsync(store(at, text("v" + at.getKey())).build()))) {
                put.get();
            }
            var read = new ArrayList<String>();
            for (var one : run(new MultiFetch.Builder().addLocations(locations).build())) {
                same(List.of("v" + one.getQueryInfo().getKey()), values(one.get()));
                read.add(one.getQueryInfo().getKeyAsString());
            }
            same(keys, sorted(read));
        });
        check("keys are listed and streamed", () -> {
            same(keys, sorted(map(run(new ListKeys.Builder(bucket).build()), Location::getKey)));
            same(keys, sorted(map(client.executeAsyncStreaming(new ListKeys.Builder(bucket).build(), 100).get(), Location::getKey)));
        });
        check("buckets are listed and streamed", () -> {
            var list = new ListBuckets.Builder("no_siblings");
            same(List.of(bucket), map(run(list.build()), name -> name));
            same(List.of(bucket), map(client.executeAsyncStreaming(list.build(), 100).get(), name -> name));
        });
        check("MultiDelete", () -> {
            for (var one : run(new MultiDelete.Builder().addLocations(locations.subList(1, 300)).build())) {
                one.get();
            }
            for (var at : locations) {
                same(!at.equals(locations.get(0)), fetch(at).isNotFound());
            }
        });
    }

    static void properties() {
        check("properties of a bucket are stored and reset", () -> {
            var bucket = new Namespace("properties");
            var defaults = properties(bucket);
            same(List.of(3, false, Quorum.quorumQuorum()), List.of(defaults.getNVal(), defaults.getAllowMulti(), defaults.getR()));
            run(new StoreBucketProperties.Builder(bucket).withNVal(4).withAllowMulti(true).withR(1).build());
            var changed = properties(bucket);
            same(List.of(4, true, 1), List.of(changed.getNVal(), changed.getAllowMulti(), changed.getR().getIntValue()));
            run(new ResetBucketProperties.Builder(bucket).build());
            same(defaults, properties(bucket));
        });
        check("the precision of a HyperLogLog can only fall", () -> {
            var bucket = new Namespace("hlls", "properties");
            same(14, properties(bucket).getHllPrecision());
            run(new StoreBucketProperties.Builder(bucket).withHllPrecision(12).build());
            refused("hll_precision", new StoreBucketProperties.Builder(bucket).withHllPrecision(13).build());
            same(12, properties(bucket).getHllPrecision());
        });
    }

    static void indexes() {
        var bucket = new Namespace("plain", "indexed");
        var big = BigInteger.TEN.pow(30);
        check("an index matches a term", () -> {
            for (long i = 0; i < 5; i++) {
                var object = text("v" + i);
                object.getIndexes().getIndex(LongIntIndex.named("rank")).add(2 - i);
                object.getIndexes().getIndex(BigIntIndex.named("big")).add(big.add(BigInteger.valueOf(i)));
                object.getIndexes().getIndex(StringBinIndex.named("parity")).add(i % 2 == 0 ? "even" : "odd");
                run(store(new Location(bucket, "k" + i), object).build());
            }
            same(List.of("k1", "k3"), sorted(keys(run(new BinIndexQuery.Builder(bucket, "parity", "odd").build()))));
            same(List.of("k4"), keys(run(new IntIndexQuery.Builder(bucket, "rank", -2L).build())));
            same(List.of(), keys(run(new BinIndexQuery.Builder(bucket, "parity", "none").build())));
        });
        check("a range of integers comes in pages, with its terms", () -> {
            var query = new IntIndexQuery.Builder(bucket, "rank", -2L, 0L).withKeyAndIndex(true).withPaginationSort(true).withMaxResults(2);
            var first = run(query.build());
            same(List.of("k4", "k3"), keys(first));
            same(List.of(-2L, -1L), map(first.getEntries(), entry -> entry.getIndexKey()));
            var second = run(query.withContinuation(first.getContinuation()).build());
            same(List.of("k2"), keys(second));
            same(false, second.hasContinuation());
        });
        check("a range of large integers", () -> {
            var query = new BigIntIndexQuery.Builder(bucket, "big", big.add(BigInteger.ONE), big.add(BigInteger.TWO));
            same(List.of("k1", "k2"), keys(run(query.withPaginationSort(true).build())));
        });
        check("a pattern filters terms", () -> {
            var query = new BinIndexQuery.Builder(bucket, "parity", "a", "z").withRegexTermFilter("^ev");
            same(List.of("k0", "k2", "k4"), sorted(keys(run(query.build()))));
        });
        check("an index is streamed, with its continuation", () -> {
            var query = new BinIndexQuery.Builder(bucket, "parity", "a", "z").withPaginationSort(true).withMaxResults(4);
            var stream = client.executeAsyncStreaming(query.build(), 100).get();
            same(List.of("k0", "k2", "k4", "k1"), map(stream, entry -> entry.getRiakObjectLocation().getKeyAsString()));
            same(List.of("k3"), keys(run(query.withContinuation(stream.getContinuation()).build())));
        });
        check("the indexes of keys and of the bucket", () -> {
            same(List.of("k1", "k2"), sorted(keys(run(new KeyIndexQuery.Builder(bucket, "k1", "k2").build()))));
            same(List.of("k0", "k1", "k2", "k3", "k4"), sorted(keys(run(new BucketIndexQuery.Builder(bucket).build()))));
        });
    }

    static void dataTypes() {
        check("concurrent updates of a counter all count", () -> {
            var at = at("counters", "types", "counter");
            same(0L, run(new FetchCounter.Builder(at).build()).getDatatype().view());
            var add = new UpdateCounter.Builder(at, new CounterUpdate(1L << 32));
            for (var update : map(Collections.nCopies(50, add), builder -> client.executeAsync(builder.build()))) {
                update.get();
            }
            var returned = run(new UpdateCounter.Builder(at, new CounterUpdate(-7)).withReturnDatatype(true).build());
            same((50L << 32) - 7, returned.getDatatype().view());
            same((50L << 32) - 7, run(new FetchCounter.Builder(at).build()).getDatatype().view());
        });
        check("the server makes the key of a data type", () -> {
            var bucket = new Namespace("counters", "types");
            var key = run(new UpdateCounter.Builder(bucket, new CounterUpdate(5)).build()).getGeneratedKey();
            same(5L, run(new FetchCounter.Builder(new Location(bucket, key)).build()).getDatatype().view());
        });
        check("a remove from a set spares a concurrent add", () -> {
            var at = at("sets", "types", "set");
            run(new UpdateSet.Builder(at, new SetUpdate().add("a").add("b").add("c")).build());
            var seen = run(new FetchSet.Builder(at).build());
            same(List.of("a", "b", "c"), sorted(seen.getDatatype().view()));
            run(new UpdateSet.Builder(at, new SetUpdate().add("b")).build());
            run(new UpdateSet.Builder(at, new SetUpdate().remove("a").remove("b")).withContext(seen.getContext()).build());
            same(List.of("b", "c"), sorted(run(new FetchSet.Builder(at).build()).getDatatype().view()));
        });
        check("a map keeps and loses fields of each kind", () -> {
            var at = at("maps", "types", "map");
            var fields = new MapUpdate()
                    .update("n", new CounterUpdate(-3))
                    .update("r", new RegisterUpdate("text"))
                    .update("f", new FlagUpdate(true))
                    .update("s", new SetUpdate().add("x"))
                    .update("m", new MapUpdate().update("n", new CounterUpdate(4)));
            var seen = run(new UpdateMap.Builder(at, new MapUpdate().update("inner", fields)).withReturnDatatype(true).build());
            for (var outer : List.of(seen.getDatatype(), run(new FetchMap.Builder(at).build()).getDatatype())) {
                var inner = outer.getMap("inner");
                same(-3L, inner.getCounter("n").view());
                same("text", inner.getRegister("r").view().toString());
                same(true, inner.getFlag("f").view());
                same(List.of("x"), sorted(inner.getSet("s").view()));
                same(4L, inner.getMap("m").getCounter("n").view());
            }
            var remove = new MapUpdate().removeCounter("n").removeRegister("r").removeSet("s").removeMap("m").update("f", new FlagUpdate(false));
            run(new UpdateMap.Builder(at, new MapUpdate().update("inner", remove)).withContext(seen.getContext()).build());
            var inner = run(new FetchMap.Builder(at).build()).getDatatype().getMap("inner");
            same(List.of("f"), sorted(inner.view().keySet()));
            same(false, inner.getFlag("f").view());
        });
        check("a HyperLogLog counts each element once", () -> {
            var at = at("hlls", "types", "hll");
            run(new UpdateHll.Builder(at, new HllUpdate().addAll(List.of("a", "b", "c"))).build());
            run(new UpdateHll.Builder(at, new HllUpdate().addAll(List.of("c", "d"))).build());
            same(4L, run(new FetchHll.Builder(at).build()).getCardinality());
        });
        check("an update of the wrong kind is refused", () ->
                refused("Operation type is `counter` but", new UpdateCounter.Builder(at("sets", "types", "wrong"), new CounterUpdate(1)).build()));
    }

    static void mapReduce() {
        var bucket = new Namespace("jobs");
        var value = Function.newErlangFunction("riak_kv_mapreduce", "map_object_value");
        check("MapReduce over keys keeps the results of two phases", () -> {
            for (long i = 1; i <= 3; i++) {
                var object = text(String.valueOf(10 * i));
                object.getIndexes().getIndex(LongIntIndex.named("n")).add(i);
                object.getLinks().addLink(new RiakLink("jobs", "k" + (i % 3 + 1), "next"));
                run(store(new Location(bucket, "k" + i), object).build());
            }
            var results = run(new BucketKeyMapReduce.Builder()
                    .withLocation(new Location(bucket, "k1"))
                    .withLocation(new Location(bucket, "k3"))
                    .withMapPhase(value, true)
                    .withReducePhase(Function.newErlangFunction("riak_kv_mapreduce", "reduce_string_to_integer"), false)
                    .withReducePhase(Function.newErlangFunction("riak_kv_mapreduce", "reduce_sum"), true)
                    .build());
            same(List.of("10", "30"), sorted(map(results.getResultForPhase(0), node -> node.asText())));
            same("[40]", results.getResultForPhase(2).toString());
        });
        check("MapReduce over a bucket with a key filter", () -> {
            var job = new BucketMapReduce.Builder().withNamespace(bucket).withKeyFilter(new EndsWithFilter("2"));
            same(List.of("20"), results(run(job.withMapPhase(value, true).build())));
        });
        check("MapReduce over an index", () -> {
            var job = new IndexMapReduce.Builder().withNamespace(bucket).withIndex("n_int").withRange(2, 3);
            same(List.of("20", "30"), results(run(job.withMapPhase(value, true).build())));
        });
        check("MapReduce follows links", () -> {
            var job = new BucketKeyMapReduce.Builder().withLocation(new Location(bucket, "k3")).withLinkPhase("jobs", "next", false);
            same(List.of("10"), results(run(job.withMapPhase(value, true).build())));
        });
        check("MapReduce over a bucket with a type is streamed", () -> {
            run(store(at("mr", "jobs", "a"), text("1")).build());
            run(store(at("mr", "jobs", "b"), text("2")).build());
            var job = new BucketMapReduce.Builder().withNamespace(new Namespace("mr", "jobs")).withMapPhase(value, true);
            var all = new ArrayList<String>();
            client.executeAsyncStreaming(job.build(), 100).get().forEach(part -> all.addAll(results(part)));
            same(List.of("1", "2"), sorted(all));
        });
    }

    static void search() {
        var bucket = new Namespace("cats");
        check("a search schema and an index are kept", () -> {
            var xml = run(new FetchSchema.Builder("_yz_default").build()).getSchema().getContent();
            run(new StoreSchema.Builder(new YokozunaSchema("copy", xml)).build());
            refused("Schema not found", new StoreIndex.Builder(new YokozunaIndex("spare", "none")).build());
            run(new StoreIndex.Builder(new YokozunaIndex("spare", "copy").withNVal(2)).build());
            var index = run(new FetchIndex.Builder("spare").build()).getIndexes().get(0);
            same(List.of("spare", "copy", 2), List.of(index.getName(), index.getSchema(), index.getNVal()));
            run(new DeleteIndex.Builder("spare").build());
            refused("notfound", new FetchIndex.Builder("spare").build());
        });
        check("a search filters, sorts and pages", () -> {
            for (int age = 1; age <= 5; age++) {
                var json = "{\"age_i\":" + age + ",\"note_t\":\"Cat number " + age + "\",\"toys_ss\":[\"ball\",\"wool\"]}";
                run(store(new Location(bucket, "c" + age), text(json).setContentType("application/json")).build());
            }
            run(new StoreIndex.Builder(new YokozunaIndex("cats")).build());
            run(new StoreBucketProperties.Builder(bucket).withSearchIndex("cats").build());
            var query = new Search.Builder("cats", "note_t:cat").filter("age_i:[2 TO *]").sort("age_i desc");
            var found = run(query.withStart(1).withRows(2).build());
            same(4, found.numResults());
            same(List.of("c4", "c3"), map(found.getAllResults(), hit -> hit.get("_yz_rk").get(0)));
            var first = found.getAllResults().get(0);
            same(Set.of("score", "_yz_id", "_yz_rt", "_yz_rb", "_yz_rk", "age_i", "toys_ss"), first.keySet());
            same(List.of("ball", "wool"), sorted(first.get("toys_ss")));
            same(found.getMaxScore(), Float.parseFloat(first.get("score").get(0)));
            same(List.of(Map.of("age_i", List.of("2"))), run(new Search.Builder("cats", "age_i:2").returnFields("age_i").build()).getAllResults());
            refused("Invalid Number: old", new Search.Builder("cats", "age_i:old").build());
            refused("associate buckets", new DeleteIndex.Builder("cats").build());
        });
        check("MapReduce over a search", () -> {
            var count = Function.newErlangFunction("riak_kv_mapreduce", "reduce_count_inputs");
            var job = new SearchMapReduce.Builder().withIndex("cats").withQuery("age_i:[3 TO *]");
            same(List.of("3"), results(run(job.withReducePhase(count, true).build())));
        });
    }

    /** Riak KV 3.2 lacks these too. */
    static void absentFeatures() {
        check("time series and coverage plans are refused", () -> {
            refused("Unknown message code: 70", new CoveragePlan.Builder(new Namespace("jobs")).build());
            refused("Unknown message code: 104", new Query.Builder("select * from t").build());
            same(List.of("10"), values(fetch(at("default", "jobs", "k1"))));
        });
    }

    static void logins(String certificates) throws Exception {
        var trusted = KeyStore.getInstance("PKCS12");
        trusted.load(null, null);
        try (var file = new FileInputStream(certificates + "/cacert.pem")) {
            trusted.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(file));
        }
        var own = KeyStore.getInstance(new File(certificates, "riakuser-client-cert.pfx"), new char[0]);
        var open = at("default", "open", "k");
        check("a login by password", () -> {
            client = connect(new RiakNode.Builder().withAuth("riakpass", "Test1234", trusted));
            run(store(open, text("secret")).build());
            same(List.of("secret"), values(fetch(open)));
        });
        check("a login by certificate", () -> {
            client = connect(new RiakNode.Builder().withAuth("riakuser", "", trusted, own, ""));
            same(List.of("secret"), values(fetch(open)));
        });
        check("a request without the permission is refused", () ->
                refused("Permission denied", new FetchValue.Builder(at("default", "closed", "k")).build()));
        check("a request without a login is refused", () -> {
            client = connect(new RiakNode.Builder());
            refused("please STARTTLS first", new FetchValue.Builder(open).build());
        });
    }

    interface Check {
        void run() throws Exception;
    }

    static void check(String name, Check check) {
        try {
            check.run();
            passed++;
            System.out.println("ok    " + name);
        } catch (Exception | AssertionError failure) {
            failed++;
            System.out.println("FAIL  " + name);
            failure.printStackTrace(System.out);
        }
    }

    static void same(Object expected, Object found) {
        if (!expected.equals(found)) {
            throw new AssertionError("expected " + expected + ", found " + found);
        }
    }

    static void refused(String text, RiakCommand<?, ?> command) throws InterruptedException {
        try {
            run(command);
        } catch (ExecutionException failure) {
            if (String.valueOf(failure.getCause().getMessage()).contains(text)) {
                return;
            }
            throw new AssertionError("expected the error " + text, failure);
        }
        throw new AssertionError("expected the error " + text + ", but the command succeeded");
    }

    /** The client tries each command once, since a second attempt could hide a failure. */
    static RiakClient connect(RiakNode.Builder node) {
        node.withRemoteAddress("127.0.0.1").withRemotePort(port);
        var cluster = new RiakCluster.Builder(node.build()).withExecutionAttempts(1).build();
        cluster.start();
        return new RiakClient(cluster);
    }

    static <T> T run(RiakCommand<T, ?> command) throws ExecutionException, InterruptedException {
        return client.execute(command);
    }

    static Location at(String type, String bucket, String key) {
        return new Location(new Namespace(type, bucket), key);
    }

    static RiakObject text(String value) {
        return new RiakObject().setValue(BinaryValue.create(value)).setContentType("text/plain");
    }

    static StoreValue.Builder store(Location at, RiakObject object) {
        return new StoreValue.Builder(object).withLocation(at);
    }

    static FetchValue.Response fetch(Location at) throws Exception {
        return run(new FetchValue.Builder(at).build());
    }

    static BucketProperties properties(Namespace bucket) throws Exception {
        return run(new FetchBucketProperties.Builder(bucket).build()).getBucketProperties();
    }

    static List<String> values(FetchValue.Response response) {
        return sorted(map(response.getValues(), RiakObject::getValue));
    }

    static List<String> values(StoreValue.Response response) {
        return sorted(map(response.getValues(), RiakObject::getValue));
    }

    static List<String> keys(SecondaryIndexQuery.Response<?, ?> response) {
        return map(response.getEntries(), entry -> entry.getRiakObjectLocation().getKeyAsString());
    }

    static List<String> results(MapReduce.Response response) {
        return sorted(response.getResultsFromAllPhases(String.class));
    }

    static <A, B> List<B> map(Iterable<A> items, java.util.function.Function<A, B> function) {
        var mapped = new ArrayList<B>();
        items.forEach(item -> mapped.add(function.apply(item)));
        return mapped;
    }

    static List<String> sorted(Collection<?> items) {
        return items.stream().map(Object::toString).sorted().collect(Collectors.toList());
    }
}
