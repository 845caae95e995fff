import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Random;
import org.apache.solr.client.solrj.SolrClient;
import org.apache.solr.client.solrj.SolrQuery;
import org.apache.solr.client.solrj.embedded.EmbeddedSolrServer;
import org.apache.solr.common.SolrDocumentList;
import org.apache.solr.common.SolrInputDocument;

/** The build and the queries of benches/search.rs, on Solr. */
public final class Bench {
    private static final int KEYS = 1_000_000;
    private static final int HITS = 1000;
    private static final Random RANDOM = new Random();

    private static SolrInputDocument document(int number) {
        String key = String.format("user-%08d", number);
        SolrInputDocument document = new SolrInputDocument(
            "_yz_id", "1*maps*b*" + key + "*1", "_yz_rt", "maps", "_yz_rb", "b", "_yz_rk", key,
            "name_register", "user " + number, "city_register", "c" + number % (KEYS / HITS),
            "active_flag", "true", "tags_set", "t" + number % 7, "tags_set", "u" + number % 101);
        document.addField("age_counter", RANDOM.nextInt(1, 100));
        return document;
    }

    private static void build(SolrClient solr) throws Exception {
        long began = System.nanoTime();
        List<SolrInputDocument> batch = new ArrayList<>();
        for (int number = 0; number < KEYS; number++) {
            batch.add(document(number));
            if (batch.size() == HITS) {
                solr.add(batch);
                batch.clear();
            }
        }
        solr.commit();
        System.out.printf("a build of %d documents: %.0f a second%n", KEYS, KEYS * 1e9 / (System.nanoTime() - began));
    }

    private static void query(SolrClient solr, String field) throws Exception {
        double[] times = new double[1000];
        // The last round counts. The others warm up the compiler.
        for (int at = 0; at < 5 * times.length; at++) {
            SolrQuery query = new SolrQuery("city_register:c" + RANDOM.nextInt(KEYS / HITS));
            long began = System.nanoTime();
            SolrDocumentList found = solr.query(query.setSort(field, SolrQuery.ORDER.desc)).getResults();
            times[at % times.length] = (System.nanoTime() - began) / 1e6;
            if (found.getNumFound() != HITS || found.size() != 10) {
                throw new AssertionError(found);
            }
        }
        Arrays.sort(times);
        System.out.printf("ten rows of %d hits by %s: p50 %.1f ms, p99 %.1f ms%n", HITS, field, times[500], times[990]);
    }

    public static void main(String[] arguments) throws Exception {
        try (SolrClient solr = new EmbeddedSolrServer(Path.of(arguments[0]), "maps")) {
            build(solr);
            query(solr, "age_counter");
            query(solr, "name_register");
        }
    }
}
