import java.util.List;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.BatchApi;
import org.openapitools.client.api.LeasesApi;
import org.openapitools.client.api.SequencesApi;
import org.openapitools.client.api.SessionsApi;
import org.openapitools.client.model.Acquire;
import org.openapitools.client.model.Batch;
import org.openapitools.client.model.CreateSession;
import org.openapitools.client.model.Next;
import org.openapitools.client.model.Operation;
import org.openapitools.client.model.Problem;
import org.openapitools.client.model.Renew;
import org.openapitools.client.model.RenewSession;

/** Runs the scenario of generated_test.go with a client from openapi-generator. */
public final class Main {
  private Main() {}

  public static void main(String[] args) throws Exception {
    var client = new ApiClient();
    client.updateBaseUri(args[0]);
    String name = args[1];
    var leases = new LeasesApi(client);

    var lease = leases.acquire(name, new Acquire().holder("A").ttlMs(60_000L), "java");
    System.out.println("acquired " + lease.getResource());
    try {
      leases.acquire(name, new Acquire().holder("B"), null);
    } catch (ApiException e) {
      var held = client.getObjectMapper().readValue(e.getResponseBody(), Problem.class);
      System.out.println("refused " + held.getType() + " " + held.getHolder());
    }
    var renewed = leases.renew(name, new Renew().token(lease.getToken()), null);
    System.out.println("renewed " + renewed.getToken().equals(lease.getToken()));
    var released = leases.release(name, null, lease.getToken(), null, null);
    System.out.println("released " + released.getReleased());

    var brief = leases.acquire(name, new Acquire().holder("A").ttlMs(1000L), null);
    var next = leases.acquire(name, new Acquire().holder("B").waitMs(30_000L), null);
    System.out.println("waited " + (next.getToken() > brief.getToken()));

    var sessions = new SessionsApi(client);
    String session = sessions.createSession(new CreateSession().holder("A"), null).getSession();
    leases.acquire(name + "/part", new Acquire().holder("A").session(session), null);
    var heartbeat = sessions.renewSession(session, null, new RenewSession());
    System.out.println("session " + heartbeat.getLeases().get(0).getResource());
    System.out.println("ended " + sessions.endSession(session, null).getEnded());

    var values = new SequencesApi(client).next(name, null, new Next().count(3L));
    System.out.println("values " + (values.getLast() - values.getFirst() + 1));

    var batch = new Batch();
    for (var op : List.of(Operation.OpEnum.RELEASE, Operation.OpEnum.RENEW)) {
      batch.addOperationsItem(new Operation().op(op).resource(name).token(next.getToken()));
    }
    var results = new BatchApi(client).batch(batch, null).getResults();
    System.out.println("batch " + results.get(0).getStatus() + " " + results.get(1).getType());
  }
}
