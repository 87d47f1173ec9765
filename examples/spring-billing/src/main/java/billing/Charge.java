package billing;

import jakarta.persistence.Column;
import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.Table;

/**
 * A charge that the billing job adds to its invoice. The column {@code note} is not mapped, so that
 * the job's update cannot undo an edit that an HTTP request has made to the note.
 */
@Entity
@Table(name = "charges")
class Charge {
  @Id private long id;
  @ManyToOne private Invoice invoice;
  private long amount;

  @Column(nullable = false)
  private boolean billed;

  Invoice invoice() {
    return invoice;
  }

  void bill() {
    invoice.add(amount);
    billed = true;
  }
}
