package io.github.highwater.spring;

import jakarta.persistence.Column;
import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.Table;
import java.time.Instant;
import org.hibernate.annotations.ColumnTransformer;

/** Keeps a time in the column of the amount, which rounds it as a timestamp column would. */
@Entity
@Table(name = "invoices")
class TimedInvoice {
  @Id String id;

  @Column(name = "amount")
  @ColumnTransformer(
      read = "to_timestamp(amount)",
      write = "extract(epoch from cast(? as timestamptz))")
  Instant created;
}
