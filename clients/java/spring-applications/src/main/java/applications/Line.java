package applications;

import jakarta.persistence.Entity;
import jakarta.persistence.FetchType;
import jakarta.persistence.Id;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.Table;

@Entity
@Table(name = "account_lines")
class Line {
  @Id String id;
  int amount;

  @ManyToOne(fetch = FetchType.LAZY)
  VersionedAccount account;
}
