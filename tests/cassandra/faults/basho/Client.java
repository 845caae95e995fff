import com.basho.riak.client.api.RiakClient;
import com.basho.riak.client.api.commands.datatypes.*;
import com.basho.riak.client.api.commands.kv.*;
import com.basho.riak.client.core.query.*;
import java.util.concurrent.Callable;

/** Client HOST... : a client of basho.rs, with the unmodified riak-client 2.1.1 from Maven Central. */
public class Client {
    static boolean step(String name, Callable<?> step) {
        try {
            step.call();
            System.out.println(name + " ok");
            return true;
        } catch (Exception error) {
            System.out.println(name + " failed: " + error);
            return false;
        }
    }

    public static void main(String[] hosts) throws Exception {
        var client = RiakClient.newClient(hosts);
        for (int number = 0; ; number++) {
            var key = String.valueOf(number);
            var object = new Location(new Namespace("java"), key);
            var visit = new MapUpdate().update("visits", new CounterUpdate(1));
            var update = new UpdateMap.Builder(new Location(new Namespace("maps", "java"), key), visit).build();
            if (step("put", () -> client.execute(new StoreValue.Builder(key).withLocation(object).build()))
                    && step("get", () -> client.execute(new FetchValue.Builder(object).build()).getValues().get(0))) {
                step("update", () -> client.execute(update));
            }
            Thread.sleep(50);
        }
    }
}
