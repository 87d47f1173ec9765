// Like blocks.go.

import com.zaxxer.hikari.HikariDataSource;
import io.github.highwater.Lease;
import io.github.highwater.jdbc.Fenced;
import io.github.highwater.testing.TestClient;

void main(String[] args) {
  var url = URI.create(args[0]);
  var driver = url.getScheme().equals("mysql") ? "mariadb" : "postgresql";
  try (var pool = new HikariDataSource(); var client = new TestClient()) {
    pool.setJdbcUrl("jdbc:%s://%s:%d%s".formatted(driver, url.getHost(), url.getPort(), url.getPath()));
    pool.setUsername(url.getUserInfo().split(":")[0]);
    pool.setPassword(url.getUserInfo().split(":")[1]);
    pool.setMaximumPoolSize(1);
    if (driver.equals("mariadb")) {
      pool.addDataSourceProperty("sslMode", "disable");
      pool.addDataSourceProperty("allowPublicKeyRetrieval", "true");
    }
    Lease lease = null;
    for (String line; (line = IO.readln()) != null; IO.println("done")) {
      for (int i = Integer.parseInt(line.split(" ")[1]); i > 0; i--) {
        if (line.startsWith("first")) lease = client.takeOver("Java");
        Fenced.run(pool, lease, connection -> {
          try (var statement = connection.createStatement()) {
            statement.execute("UPDATE t0 SET n = n + 1 WHERE id = 'Java'");
          }
        });
      }
    }
  }
}
