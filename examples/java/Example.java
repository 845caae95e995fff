import com.basho.riak.client.api.RiakClient;
import com.basho.riak.client.api.commands.datatypes.FetchMap;
import com.basho.riak.client.api.commands.datatypes.MapUpdate;
import com.basho.riak.client.api.commands.datatypes.RegisterUpdate;
import com.basho.riak.client.api.commands.datatypes.SetUpdate;
import com.basho.riak.client.api.commands.datatypes.UpdateMap;
import com.basho.riak.client.core.query.Location;
import com.basho.riak.client.core.query.Namespace;
import com.basho.riak.client.core.query.crdt.types.RiakMap;
import java.util.stream.Collectors;

/** Writes a nested map, and removes from it under a context. */
public class Example {
    public static void main(String[] args) throws Exception {
        var host = System.getenv().getOrDefault("RIAK_HOST", "127.0.0.1");
        var client = RiakClient.newClient(Integer.parseInt(System.getenv().getOrDefault("RIAK_PORT", "8087")), host);
        var alice = new Location(new Namespace("maps", "examples"), "alice");
        try {
            var address = new MapUpdate()
                    .update("city", new RegisterUpdate("Denpasar"))
                    .update("tags", new SetUpdate().add("home").add("work"));
            var first = new MapUpdate().update("name", new RegisterUpdate("Alice")).update("address", address);
            client.execute(new UpdateMap.Builder(alice, first).build());
            var seen = client.execute(new FetchMap.Builder(alice).build());
            show(seen.getDatatype());

            // Meanwhile, another client adds "work" again.
            client.execute(new UpdateMap.Builder(alice, tags(new SetUpdate().add("work"))).build());

            // The context limits the remove to what the fetch saw, so "work" stays.
            var remove = tags(new SetUpdate().remove("home").remove("work"));
            client.execute(new UpdateMap.Builder(alice, remove).withContext(seen.getContext()).build());
            show(client.execute(new FetchMap.Builder(alice).build()).getDatatype());
        } finally {
            client.shutdown().get();
        }
    }

    static MapUpdate tags(SetUpdate update) {
        return new MapUpdate().update("address", new MapUpdate().update("tags", update));
    }

    static void show(RiakMap alice) {
        var address = alice.getMap("address");
        var tags = address.getSet("tags").view().stream().map(Object::toString).sorted().collect(Collectors.joining(" "));
        System.out.println(alice.getRegister("name").view() + " in " + address.getRegister("city").view() + ": " + tags);
    }
}
