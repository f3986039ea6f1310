import jakarta.servlet.http.HttpServlet;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import org.cometd.bayeux.Promise;
import org.cometd.bayeux.server.BayeuxServer;
import org.cometd.server.ext.AcknowledgedMessagesExtension;
import org.cometd.server.http.jakarta.CometDServlet;
import org.eclipse.jetty.ee10.servlet.ServletContextHandler;
import org.eclipse.jetty.ee10.servlet.ServletHolder;
import org.eclipse.jetty.server.HttpConfiguration;
import org.eclipse.jetty.server.HttpConnectionFactory;
import org.eclipse.jetty.server.Server;
import org.eclipse.jetty.server.ServerConnector;
import org.eclipse.jetty.util.ajax.JSON;

/** CometD's server on Jetty, as its documentation embeds it, and a servlet by which others publish. It prints its port. */
public final class Comet {
  /** Publishes the body of a POST to the channel that the path names. */
  private static final class Publish extends HttpServlet {
    @Override
    protected void doPost(HttpServletRequest request, HttpServletResponse response) throws IOException {
      BayeuxServer bayeux = (BayeuxServer) getServletContext().getAttribute(BayeuxServer.ATTRIBUTE);
      String text = new String(request.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
      // Sent on as it came: the server does not have to understand it.
      JSON.Literal data = new JSON.Literal(text);
      bayeux.createChannelIfAbsent(request.getPathInfo()).getReference().publish(null, data, Promise.noop());
      response.setStatus(HttpServletResponse.SC_NO_CONTENT);
    }
  }

  public static void main(String[] arguments) throws Exception {
    Server server = new Server();
    HttpConfiguration http = new HttpConfiguration();
    // Each connection has such a cache. JAVA_TOOL_OPTIONS=-DheaderCacheSize=0 turns it off.
    http.setHeaderCacheSize(Integer.getInteger("headerCacheSize", http.getHeaderCacheSize()));
    ServerConnector connector = new ServerConnector(server, new HttpConnectionFactory(http));
    connector.setHost("127.0.0.1");
    connector.setAcceptQueueSize(4096);
    connector.setIdleTimeout(3_600_000);
    server.addConnector(connector);
    ServletContextHandler context = new ServletContextHandler("/");
    ServletHolder cometd = new ServletHolder(new CometDServlet());
    cometd.setAsyncSupported(true);
    cometd.setInitOrder(1);
    cometd.setInitParameter("timeout", "25000");
    // Readers have no cookies here.
    cometd.setInitParameter("trustClientSession", "true");
    context.addServlet(cometd, "/bayeux/*");
    context.addServlet(new ServletHolder(new Publish()), "/publish/*");
    server.setHandler(context);
    server.start();
    BayeuxServer bayeux = (BayeuxServer) context.getServletContext().getAttribute(BayeuxServer.ATTRIBUTE);
    bayeux.addExtension(new AcknowledgedMessagesExtension());
    System.out.println(connector.getLocalPort());
    System.in.read();
    server.stop();
  }
}
