import java.util.Collections;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.apache.bookkeeper.client.BookKeeper;
import org.apache.bookkeeper.client.BookKeeperAdmin;
import org.apache.bookkeeper.client.LedgerHandle;
import org.apache.bookkeeper.conf.ClientConfiguration;
import org.apache.bookkeeper.conf.ServerConfiguration;
import org.apache.bookkeeper.server.EmbeddedServer;
import org.apache.bookkeeper.server.conf.BookieConfiguration;

/** Three bookies stay registered, and a client writes one ledger after another. An open ledger is recovered. */
public class Bookies {
    static final BookKeeper.DigestType DIGEST = BookKeeper.DigestType.CRC32;
    static final byte[] PASSWORD = {};

    public static void main(String[] args) {
        Scenario.play(args, Bookies::run);
    }

    static EmbeddedServer startBookie(String uri, int number, int port) throws Exception {
        ServerConfiguration config = new ServerConfiguration();
        config.setMetadataServiceUri(uri);
        config.setAllowLoopback(true).setListeningInterface("lo").setAdvertisedAddress("127.0.0.1").setBookiePort(port);
        config.setJournalDirName("journal" + number).setLedgerDirNames(new String[] {"ledgers" + number});
        config.setProperty("journalPreAllocSizeMB", 1);
        config.setProperty("skipListSizeLimit", 4 << 20);
        if (number == 0) BookKeeperAdmin.initNewCluster(config);
        EmbeddedServer bookie = EmbeddedServer.builder(new BookieConfiguration(config)).build();
        bookie.getLifecycleComponentStack().start();
        return bookie;
    }

    static void run(String hosts, int[] ports) throws Exception {
        String uri = "zk+hierarchical://" + hosts.replace(',', ';') + "/ledgers";
        EmbeddedServer[] bookies = new EmbeddedServer[3];
        for (int n = 0; n < 3; n++) bookies[n] = startBookie(uri, n, ports[n]);
        BookKeeper client = new BookKeeper(new ClientConfiguration().setMetadataServiceUri(uri));
        BookKeeperAdmin admin = new BookKeeperAdmin(client);
        LedgerHandle open = client.createLedger(2, 2, 2, DIGEST, PASSWORD);
        Queue<Long> closed = new ConcurrentLinkedQueue<>();
        Scenario.repeat(300, () -> {
            LedgerHandle ledger = client.createLedger(2, 2, 2, DIGEST, PASSWORD);
            for (int n = 0; n < 3; n++) ledger.addEntry(new byte[100]);
            ledger.close();
            return closed.add(ledger.getId());
        });

        for (int n = 0; n < 3; n++) {
            open.addEntry(new byte[100]);
            Scenario.failOver();
            int before = closed.size();
            Scenario.waitFor("more ledgers", () -> closed.size() > before + 3);
        }

        Scenario.expect(admin.getAvailableBookies().size() == 3, "a bookie is no longer registered");
        long recovered = client.openLedger(open.getId(), DIGEST, PASSWORD).getLastAddConfirmed();
        Scenario.expect(recovered == 2, "the recovered ledger ends at entry " + recovered);
        for (long id : List.copyOf(closed)) {
            int entries = Collections.list(client.openLedger(id, DIGEST, PASSWORD).readEntries(0, 2)).size();
            Scenario.expect(entries == 3, "ledger " + id + " has " + entries + " entries");
            client.deleteLedger(id);
        }
        bookies[2].getLifecycleComponentStack().close();
        Scenario.waitFor("two bookies", () -> admin.getAvailableBookies().size() == 2);
    }
}
