package billing;

import java.nio.charset.StandardCharsets;
import java.util.Scanner;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.stereotype.Component;
import org.springframework.transaction.annotation.Transactional;

/** Adds new charges to their invoices. This is an ordinary ShedLock job, with no Highwater code. */
@Component
class BillingJob {
  private static final Logger LOG = LoggerFactory.getLogger(BillingJob.class);

  private final Charges charges;
  private boolean pause;

  BillingJob(Charges charges, @Value("${billing.pause:false}") boolean pause) {
    this.charges = charges;
    this.pause = pause;
  }

  @Scheduled(fixedDelayString = "1s")
  @SchedulerLock(name = "billing")
  @Transactional
  public void bill() {
    for (Charge charge : charges.findByBilledFalseOrderById()) {
      LOG.info("read amount {}", charge.invoice().amount());
      pauseOnce();
      charge.bill();
      charges.flush();
      LOG.info("wrote amount {}", charge.invoice().amount());
    }
  }

  /** Leaves time to freeze the process between a read and its write. */
  private void pauseOnce() {
    if (pause) {
      pause = false;
      LOG.info("press Enter to continue");
      new Scanner(System.in, StandardCharsets.UTF_8).nextLine();
    }
  }
}
