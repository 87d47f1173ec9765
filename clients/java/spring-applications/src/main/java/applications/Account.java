package applications;

import jakarta.persistence.CollectionTable;
import jakarta.persistence.Column;
import jakarta.persistence.ElementCollection;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityListeners;
import jakarta.persistence.FetchType;
import jakarta.persistence.Id;
import jakarta.persistence.JoinColumn;
import jakarta.persistence.Table;
import java.util.List;

/** An account entity without a {@code @Version} column, which owns a collection of tags. */
@Entity
@EntityListeners(EarlyUsers.Listener.class)
@Table(name = "accounts")
class Account {
  @Id String id;
  int amount;

  @ElementCollection(fetch = FetchType.EAGER)
  @CollectionTable(name = "tags", joinColumns = @JoinColumn(name = "account_id"))
  @Column(name = "tag")
  List<String> tags;
}
