package applications;

import jakarta.persistence.CascadeType;
import jakarta.persistence.Entity;
import jakarta.persistence.FetchType;
import jakarta.persistence.Id;
import jakarta.persistence.OneToMany;
import jakarta.persistence.Table;
import jakarta.persistence.Version;
import java.util.List;

/** An account with optimistic locking. Adding a {@link Line} does not change its version field. */
@Entity
@Table(name = "accounts")
class VersionedAccount {
  @Id String id;
  int amount;
  @Version int version;

  @OneToMany(
      mappedBy = "account",
      cascade = CascadeType.ALL,
      orphanRemoval = true,
      fetch = FetchType.EAGER)
  List<Line> lines;
}
