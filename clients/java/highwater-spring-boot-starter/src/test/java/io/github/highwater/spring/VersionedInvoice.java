package io.github.highwater.spring;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.Table;
import jakarta.persistence.Version;

@Entity
@Table(name = "invoices")
class VersionedInvoice {
  @Id String id;
  @Version int amount;
}
