/**
 * A client for tests, which needs no cluster.
 *
 * @module highwater/testing
 */

import { Client } from "./client.js";
import { fromProblem, type HighwaterError } from "./errors.js";
import type { Sender } from "./failover.js";
import { Lease } from "./lease.js";
import { MemoryCluster, REVOKED } from "./memory.js";
import * as validate from "./validate.js";

/**
 * A client for tests, with its own empty cluster in memory. It needs no server and no closing.
 *
 * Its tokens exceed those of earlier runs, so that tests can reuse a guarded database.
 */
export class TestClient extends Client {
  private readonly rivals = new Map<string, Lease>();

  /**
   * Ends a resource's lease and minimum hold now, and grants the resource to its first waiter. Throws if the resource
   * has neither a lease nor a minimum hold.
   */
  revoke(name: string): void {
    this.tell(name, this.memory.revoke(validate.name("resource", name)));
  }

  /**
   * Ends the lease on a resource, if there is one, and grants it to the holder "rival" ahead of any waiters. The
   * rival's lease works with `fenced` and `present`, and lasts until the next `revoke` or `takeOver`. It has a `slot`
   * if the name is a slot's name, such as ledger/0.
   */
  takeOver(name: string): Lease {
    const resource = validate.name("resource", name);
    const holder = "rival", ttlMs = 86_400_000;
    const { token } = this.memory.grantForever(resource, { holder, ttl_ms: ttlMs });
    const number = Number(/\/(0|[1-9]\d{0,3})$/.exec(resource)?.[1]);
    const slot = number < validate.MAX_LIMIT ? number : undefined;
    const rival = new Lease({ resource, holder, token, ttlMs, slot, left: () => 1 });
    this.tell(resource, token - 1);
    this.rivals.set(resource, rival);
    return rival;
  }

  /** @internal */
  protected override connect(): Sender {
    return new MemoryCluster();
  }

  /**
   * @internal Reports a revocation that came between the lease's grant and its callback. The client had not registered
   * the lease then, so the revocation could not reach its holder.
   */
  protected override starting({ resource, token }: Lease): void {
    if (!this.memory.find(resource, token)) this.tell(resource, token);
  }

  private get memory(): MemoryCluster {
    return this.cluster as MemoryCluster;
  }

  /** Marks the resource's leases with tokens up to `token` as revoked, as their next renewal would. */
  private tell(resource: string, token: number): void {
    for (const lease of [...this.renewer.leases, this.rivals.get(resource)]) {
      if (lease?.resource === resource && lease.token <= token) lease.renewed(fromProblem(REVOKED) as HighwaterError);
    }
  }
}
