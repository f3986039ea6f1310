import jakarta.websocket.ContainerProvider;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.cometd.bayeux.Channel;
import org.cometd.bayeux.Message;
import org.cometd.client.BayeuxClient;
import org.cometd.client.ext.AckExtension;
import org.cometd.client.http.jetty.JettyHttpClientTransport;
import org.cometd.client.transport.ClientTransport;
import org.cometd.client.websocket.jakarta.WebSocketTransport;
import org.eclipse.jetty.client.HttpClient;

/**
 * CometD's clients in Java. Each line of standard input opens one: its number, the address, the transport, whether it confirms, its
 * channels. What they hear is printed, a line each, behind the client's number. They leave with the end of standard input.
 */
public final class Clients {
  private static synchronized void say(Object... words) {
    StringBuilder line = new StringBuilder();
    for (Object word : words) line.append(line.length() == 0 ? "" : " ").append(word);
    System.out.println(line);
    System.out.flush();
  }

  private static Object member(Object map, String name) {
    return map instanceof Map<?, ?> members ? members.get(name) : null;
  }

  private static BayeuxClient open(HttpClient http, String[] line) {
    String number = line[0];
    ClientTransport transport = line[2].equals("websocket")
        ? new WebSocketTransport(null, null, ContainerProvider.getWebSocketContainer())
        : new JettyHttpClientTransport(null, http);
    BayeuxClient client = new BayeuxClient(line[1], transport);
    client.setBackOffStrategy(new BayeuxClient.BackOffStrategy.Linear(100, 1000));
    if (Boolean.parseBoolean(line[3])) client.addExtension(new AckExtension());
    client.getChannel(Channel.META_HANDSHAKE).addListener((org.cometd.bayeux.client.ClientSessionChannel.MessageListener)
        (channel, message) -> say(number, "handshake", message.isSuccessful()));
    client.getChannel(Channel.META_CONNECT).addListener((org.cometd.bayeux.client.ClientSessionChannel.MessageListener)
        (channel, message) -> say(number, "answer", message.isSuccessful()));
    client.handshake(reply -> {
      for (int index = 4; index < line.length; index += 1) {
        boolean isFirst = index == 4;
        client.getChannel(line[index]).subscribe((channel, message) -> {
          if (isFirst) hear(number, message);
        }, told -> say(number, "subscribed", told.isSuccessful()));
      }
    });
    return client;
  }

  private static void hear(String number, Message message) {
    boolean again = Boolean.TRUE.equals(member(member(message.getExt(), "halley"), "repeat"));
    say(number, "event", member(message.getData(), "n"), again);
  }

  public static void main(String[] arguments) throws Exception {
    HttpClient http = new HttpClient();
    http.start();
    List<BayeuxClient> clients = new ArrayList<>();
    BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
    for (String line = lines.readLine(); line != null; line = lines.readLine()) {
      clients.add(open(http, line.split(" ")));
    }
    for (BayeuxClient client : clients) client.disconnect(1000);
    System.exit(0);
  }
}
