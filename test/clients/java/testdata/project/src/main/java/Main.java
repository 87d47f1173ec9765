import io.github.highwater.Client;
import io.github.highwater.HoldOptions;
import io.github.highwater.Lease;
import java.time.Duration;

public class Main {
  public static void main(String[] args) {
    var options = HoldOptions.waiting(Duration.ofMinutes(1)).ttl(Duration.ofSeconds(5));
    try (Client client = Client.builder().endpoints(args).build();
        Lease lease = client.hold("invoices/B-1042", options)) {
      System.out.println(lease.token());
      lease.check();
    }
  }
}
