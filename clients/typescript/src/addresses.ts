// Remembers the addresses of names, so that a slow or failed resolver delays only the first contact. Each address
// has a slot, numbered from 0, which it keeps while other addresses come and go.

import * as dns from "node:dns";
import { isIP } from "node:net";
import { clearTimeout, monotonicMs, setTimeout } from "./clock.js";

const GRACE_MS = 50; // how long a lookup may delay a connection if earlier addresses are known
const SLOW_MS = 250; // a resolver whose last lookup took this long is avoided
const RECHECK_MS = 1000; // the time between lookups of a name while its lookups fail

interface Address {
  address: string;
  family: number;
}

type LookupCallback = (error: Error | null, result: string | Address[], family?: number) => void;

/** The lookup option of a socket. */
export type Lookup = (name: string, options: { all?: boolean }, callback: LookupCallback) => void;

interface Entry {
  /** The addresses from the last successful lookup. Where possible, each keeps its index from the lookup before. */
  addresses?: string[];
  /** Why the last lookup failed. */
  error?: Error | null;
  began: number;
  running?: Promise<void>;
}

export class AddressBook {
  private readonly entries = new Map<string, Entry>();
  private readonly related: string[];
  private slow = false;

  /** The first lookup of any name also resolves the names of all `endpoints`, so that a failover needs no resolver. */
  constructor(endpoints: string[] = []) {
    this.related = endpoints.map((base) => new URL(base).hostname);
  }

  /**
   * Returns a socket's lookup function. It lists a name's address at index `slot` first, and then the others in
   * descending order, wrapping around. That puts `slot + 1` last. A request that fails over connects to `slot + 1`, and
   * should not reach the same node as this connection.
   */
  lookup(slot: number): Lookup {
    return (name, options, callback) => void this.current(name).then(({ addresses = [], error }) => {
      const next = slot % addresses.length + 1;
      const ordered = [...addresses.slice(next), ...addresses.slice(0, next)].reverse()
        .map((address) => ({ address, family: isIP(address) }));
      if (!ordered.length) callback(error ?? new Error(`${name} has no address`), []);
      else if (options.all) callback(null, ordered);
      else callback(null, ordered[0].address, ordered[0].family);
    });
  }

  /** Looks the name up, and returns its entry. If earlier addresses are known, it waits for at most GRACE_MS. */
  private async current(name: string): Promise<Entry> {
    const entry = this.refresh(name);
    let timer: NodeJS.Timeout | undefined;
    const overdue = new Promise<void>((resolve) => {
      if (entry.addresses) timer = setTimeout(resolve, Math.max(entry.began + GRACE_MS - monotonicMs(), 0));
    });
    await Promise.race([entry.running, overdue]);
    clearTimeout(timer);
    return entry;
  }

  /** Starts a lookup of the name, unless a lookup is running, and returns the name's entry. */
  refresh(name: string): Entry {
    const entry = this.entries.get(name) ?? { began: 0 };
    if (entry.running || isIP(name) || name.startsWith("[")) return entry;
    this.entries.set(name, entry);
    entry.began = monotonicMs();
    entry.running = new Promise<[Error | null, Address[]]>((resolve) => {
      dns.lookup(name, { all: true, hints: dns.ADDRCONFIG }, (...result) => resolve(result));
    }).then(([error, addresses]) => {
      this.slow = monotonicMs() - entry.began > SLOW_MS;
      Object.assign(entry, { error, running: undefined });
      if (!error && addresses.length) entry.addresses = keepSlots(this.of(name), addresses);
    });
    for (const other of this.related.splice(0)) this.refresh(other);
    return entry;
  }

  lookupInProgress(name: string): Promise<void> | undefined {
    return this.entries.get(name)?.running;
  }

  /** Returns the known addresses of a name. Where possible, each keeps its index from one lookup to the next. */
  of(name: string): readonly string[] {
    return this.entries.get(name)?.addresses ?? [];
  }

  /**
   * Reports whether the name's addresses belong to several machines. One IPv4 and one IPv6 address count as one
   * machine. So does localhost, to which a hosts file can give more addresses.
   */
  namesSeveralMachines(name: string): boolean {
    const addresses = this.of(name), v6 = addresses.filter((address) => address.includes(":")).length;
    return name !== "localhost" && Math.max(v6, addresses.length - v6) > 1;
  }

  /** Moves an address to the front of the name's known addresses, if it is among them. */
  putFirst(name: string, address: string): void {
    moveTo(this.entries.get(name)?.addresses ?? [], 0, address);
  }

  /** Reports whether the name's addresses are known, but a new lookup would be slow or fail. */
  bypassesResolver(name: string): boolean {
    const entry = this.entries.get(name), now = monotonicMs();
    if (!entry?.addresses) return false;
    const stalled = [...this.entries.values()].some(({ running, began }) => running && now - began > GRACE_MS);
    if (!stalled && !this.slow && !entry.error) return false;
    if (now - entry.began > RECHECK_MS) this.refresh(name);
    return true;
  }
}

function keepSlots(old: readonly string[], found: Address[]): string[] {
  const slots = [...new Set(found.map(({ address }) => address))];
  old.slice(0, slots.length).forEach((address, slot) => moveTo(slots, slot, address));
  return slots;
}

function moveTo(slots: string[], slot: number, address: string): void {
  const index = slots.indexOf(address);
  if (index >= 0) [slots[index], slots[slot]] = [slots[slot], address];
}
