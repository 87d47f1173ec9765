package billing;

import org.springframework.http.HttpStatus;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;

/** Endpoints that add and edit the charges that the billing job processes. They take no lease. */
@RestController
class ChargeController {
  private final JdbcTemplate jdbc;

  ChargeController(JdbcTemplate jdbc) {
    this.jdbc = jdbc;
  }

  @PostMapping("/invoices/{invoice}/charges")
  long add(@PathVariable String invoice, @RequestParam int amount) {
    String insert =
        "INSERT INTO charges (invoice_id, amount) SELECT id, ? FROM invoices WHERE id = ? RETURNING id";
    return jdbc.queryForList(insert, Long.class, amount, invoice).stream()
        .findFirst()
        .orElseThrow(() -> new ResponseStatusException(HttpStatus.NOT_FOUND));
  }

  @PostMapping("/charges/{id}")
  void edit(@PathVariable long id, @RequestParam String note) {
    if (jdbc.update("UPDATE charges SET note = ? WHERE id = ?", note, id) == 0) {
      throw new ResponseStatusException(HttpStatus.NOT_FOUND);
    }
  }
}
