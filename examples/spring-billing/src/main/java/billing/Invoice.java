package billing;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.Table;

@Entity
@Table(name = "invoices")
class Invoice {
  @Id private String id;
  private long amount;

  long amount() {
    return amount;
  }

  void add(long charge) {
    amount += charge;
  }
}
