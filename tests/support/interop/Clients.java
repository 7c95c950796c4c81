import java.io.OutputStream;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublisher;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.zip.ZipEntry;
import java.util.zip.ZipInputStream;

/** Java's own HTTP client and ZIP reader, with their default settings. Run as `java Clients.java http|zip`. */
public class Clients {
    public static void main(String[] arguments) throws Exception {
        if (arguments[0].equals("zip")) {
            listZip();
        } else {
            sendRequests();
        }
    }

    /** Reads an archive from standard input, which checks each CRC, and prints each member's size and name. */
    static void listZip() throws Exception {
        ZipInputStream archive = new ZipInputStream(System.in);
        for (ZipEntry entry; (entry = archive.getNextEntry()) != null; ) {
            long size = archive.transferTo(OutputStream.nullOutputStream());
            System.out.write((size + " " + entry.getName() + "\n").getBytes("UTF-8"));
        }
        System.out.flush();
    }

    /**
     * Sends a request for each line of standard input, and prints its status. The fields of a line are separated by
     * tabs: method, URL, file with the body, `length` or `chunks`, whether to expect 100, and header names and values.
     */
    static void sendRequests() throws Exception {
        HttpClient client = HttpClient.newHttpClient();
        for (String line : new String(System.in.readAllBytes(), "UTF-8").split("\n")) {
            String[] fields = line.split("\t");
            BodyPublisher body = BodyPublishers.ofByteArray(Files.readAllBytes(Path.of(fields[2])));
            HttpRequest.Builder request = HttpRequest.newBuilder(URI.create(fields[1]))
                .method(fields[0], fields[3].equals("chunks") ? BodyPublishers.fromPublisher(body) : body)
                .expectContinue(Boolean.parseBoolean(fields[4]));
            for (int at = 5; at < fields.length; at += 2) {
                request.header(fields[at], fields[at + 1]);
            }
            System.out.println(client.send(request.build(), BodyHandlers.discarding()).statusCode());
        }
    }
}
