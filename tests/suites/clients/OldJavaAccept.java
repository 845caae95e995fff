import com.basho.riak.client.IRiakClient;
import com.basho.riak.client.IRiakObject;
import com.basho.riak.client.RiakFactory;
import com.basho.riak.client.bucket.Bucket;
import com.basho.riak.client.builders.RiakObjectBuilder;
import com.basho.riak.client.query.indexes.BinIndex;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;

/** Basho's client 1.4 over HTTP. It reads JSON as Latin-1. The argument is the port. */
public final class OldJavaAccept {
  private static int passed;
  private static int failed;

  private OldJavaAccept() {}

  private static void check(String what, Object wanted, Object got) {
    if (wanted.equals(got)) {
      passed++;
    } else {
      failed++;
      System.out.println("FAIL " + what + ": wanted " + wanted + ", got " + got);
    }
  }

  public static void main(String[] arguments) throws Exception {
    IRiakClient client = RiakFactory.httpClient("http://127.0.0.1:" + arguments[0] + "/riak");
    Bucket towns = client.createBucket("towns").nVal(2).execute();
    check("properties", 2, client.fetchBucket("towns").execute().getNVal());
    Set<String> keys = new TreeSet<>(List.of("oslo", "malmö", "Αθήνα", "Київ", "東京", "🌊"));
    for (String key : keys) {
      IRiakObject town = RiakObjectBuilder.newBuilder("towns", key).withValue("in " + key)
          .withContentType("text/plain; charset=UTF-8").addIndex("kind", "town").build();
      towns.store(key, town).execute();
    }
    List<String> found = towns.fetchIndex(BinIndex.named("kind")).withValue("town").execute();
    check("keys of the index", keys, new TreeSet<>(found));
    for (String key : found) {
      IRiakObject town = towns.fetch(key).execute();
      check("value of " + key, "in " + key, town == null ? null : town.getValueAsString());
    }
    Set<String> listed = new TreeSet<>();
    towns.keys().forEach(listed::add);
    check("listed keys", keys, listed);
    client.shutdown();
    System.out.println("1.4: " + passed + " passed, " + failed + " failed");
    System.exit(failed == 0 ? 0 : 1);
  }
}
