package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.jdbc.core.JdbcTemplate;

/** Runs on H2. */
@SpringBootTest
class ShopTest {
  @Test
  void billingAddsTheFee(@Autowired Billing billing, @Autowired JdbcTemplate jdbc) {
    billing.bill();
    assertEquals(107, jdbc.queryForObject("SELECT amount FROM invoices", Integer.class));
  }
}
