// Like once.py.

import io.github.highwater.Client;
import io.github.highwater.HoldOptions;

void main() throws Exception {
  var options = HoldOptions.waiting(Duration.ofMinutes(1));
  try (var client = Client.builder().build(); var threads = Executors.newCachedThreadPool()) {
    for (String line; (line = IO.readln()) != null; IO.println("done")) {
      var run = UUID.randomUUID().toString();
      Callable<Object> host = Executors.callable(line.startsWith("hold")
          ? () -> client.hold("job", options).close()
          : () -> client.runOnce("job", run, options, _ -> {}));
      for (var result : threads.invokeAll(Collections.nCopies(Integer.parseInt(line.split(" ")[1]), host))) {
        result.get();
      }
    }
  }
}
