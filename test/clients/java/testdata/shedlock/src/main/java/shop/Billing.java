package shop;

import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;
import org.springframework.transaction.annotation.Transactional;

@Component
class Billing {
  private final JdbcTemplate jdbc;

  Billing(JdbcTemplate jdbc) {
    this.jdbc = jdbc;
  }

  @Scheduled(cron = "${billing.cron:-}")
  @SchedulerLock(name = "billing", lockAtLeastFor = "30m")
  @Transactional
  public void bill() {
    String fee = jdbc.queryForObject("SELECT amount FROM fees", String.class);
    jdbc.update("UPDATE invoices SET amount = amount + ?", Integer.parseInt(fee));
  }
}
