package io.github.highwater.spring;

import jakarta.persistence.Cacheable;
import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.Table;

@Entity
@Cacheable
@Table(name = "invoices")
class Invoice {
  @Id String id;
  int amount;
}
