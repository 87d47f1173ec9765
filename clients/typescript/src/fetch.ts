// HTTP through the global fetch, so that a program's dispatcher, proxy settings and instrumentation apply.

import { Buffer } from "node:buffer";
import { emitWarning } from "node:process";
import { AddressBook } from "./addresses.js";
import { monotonicMs } from "./clock.js";
import { type Attempt, Connections, type Message, type Network, type Response } from "./connections.js";
import { connecting, type Peer, peerOf } from "./peers.js";
import type { TlsFiles } from "./tls.js";

// The time after which a TLS handshake counts as stalled. It is longer than an ordinary handshake, but shorter than the
// delay before a retry.
const STALLED_MS = 400;

/**
 * Sends requests through fetch. fetch cannot be given an address, so it serves a name's first address (slot 0), and the
 * client's own connections serve the name's other addresses.
 */
export class Fetcher implements Network {
  private readonly own: Connections;
  private readonly addresses: AddressBook;
  private readonly peers: Map<string, Peer>; // where fetch connects, by endpoint
  private active = 0;
  private worked = false; // whether a request through fetch has succeeded
  private warned = false;

  /** fetch has no option for TLS files, so with them, HTTPS requests use node:https. */
  constructor(private readonly tls?: TlsFiles, endpoints: string[] = []) {
    this.addresses = new AddressBook(endpoints);
    this.own = new Connections(tls, this.addresses);
    this.peers = new Map(endpoints.map((base) => [base, peerOf(base)]));
  }

  async exchange(base: string, message: Message, attempt: Attempt): Promise<Response> {
    if (this.needsTlsFiles(base)) return this.own.exchange(base, message, attempt);
    if (attempt.slot) return this.atAnotherAddress(base, message, attempt);
    if (this.wouldAwaitResolver(base) || this.wouldAwaitHandshake(base)) {
      // fetch would stall, so try the client's own connections first. Fall back to fetch if they fail before sending or
      // are denied, because the program may have given a CA or a credential only to fetch's dispatcher.
      const response = await this.own.exchange(base, message, attempt).catch((error) => {
        if (attempt.sent || attempt.closed) throw error;
      });
      if (response && !isDenial(response)) return response;
      attempt.sent = true;
    }
    if (!this.active++) connecting.add(this.onConnecting);
    try {
      const response = await viaFetch(base, message, attempt);
      if (!this.worked && response.status < 300) {
        this.worked = true;
        this.learnAddresses(base);
        void this.warnUnlessDirect(base);
      }
      return response;
    } finally {
      if (!--this.active) connecting.delete(this.onConnecting);
    }
  }

  slots(base: string): number {
    if (this.needsTlsFiles(base)) return this.own.slots(base);
    const peer = this.peers.get(base);
    // If the name belongs to one machine, report one address, so that every attempt uses fetch. The client's own
    // connections would reach the same machine, and would skip the program's instrumentation and mocks.
    if (!peer || !this.addresses.namesSeveralMachines(peer.hostname)) return 1;
    if (!peer.address || !this.isDirect(peer)) return 1;
    this.addresses.putFirst(peer.hostname, peer.address);
    return this.own.slots(base);
  }

  /**
   * Marks the idle connections as possibly leading to a failed node, so that the next request opens a new connection.
   * This affects only the client's own connections, because fetch cannot drop its idle connections.
   */
  suspect(): void {
    this.own.suspect();
  }

  closeIdle(): void {
    this.own.closeIdle();
  }

  private needsTlsFiles(base: string): boolean {
    return !!this.tls && base.startsWith("https:");
  }

  /**
   * Reports whether fetch would wait for a slow or failing resolver. fetch looks a name up for each new connection, and
   * has no option to do otherwise.
   */
  private wouldAwaitResolver(base: string): boolean {
    return [...this.peers.values()].some(this.isDirect) && this.addresses.bypassesResolver(new URL(base).hostname);
  }

  /**
   * Reports whether fetch would wait for a stalled TLS handshake, as when a balancer has picked a frozen node. fetch
   * holds requests back until a handshake shows the HTTP version.
   */
  private wouldAwaitHandshake(base: string): boolean {
    const peer = this.peers.get(base);
    if (!peer?.opening.values().some((began) => monotonicMs() - began > STALLED_MS)) return false;
    return this.isDirect(peer) || peer.address === peer.hostname.replace(/^\[|\]$/g, "");
  }

  /**
   * Sends a request to another address of the name, over the client's own connections, because fetch cannot choose an
   * address. If the server needs a CA or a credential that only fetch's dispatcher has, this attempt fails, and a later
   * attempt uses fetch again.
   */
  private async atAnotherAddress(base: string, message: Message, attempt: Attempt): Promise<Response> {
    const response = await this.own.exchange(base, message, attempt).catch((error) => {
      if (this.worked && /CERT|UNABLE_TO_VERIFY/.test(String(error.code))) this.warn(base);
      throw error;
    });
    const keyRefused = message.headers.Authorization && response.header("content-type")?.includes("problem+json");
    if (!isDenial(response) || keyRefused) return response;
    if (this.worked) this.warn(base);
    attempt.sent = false;
    throw new Error(`HTTP ${response.status} response to a request that bypassed fetch`);
  }

  /** Reports whether fetch connects straight to the peer, without a proxy. Only then may a request bypass fetch. */
  private readonly isDirect = ({ hostname, address }: Peer): boolean =>
    !!address && this.addresses.of(hostname).includes(address);

  /**
   * Looks up the endpoint's name if its addresses are still unknown. That happens if fetch has reused a connection from
   * before this client existed. It does nothing behind a proxy or a mock of fetch, where the resolver may never
   * respond: a lookup cannot be cancelled, and would keep the process alive.
   */
  private learnAddresses(base: string): void {
    const peer = this.peers.get(base);
    if (peer?.address && !this.addresses.of(peer.hostname).length) this.addresses.refresh(peer.hostname);
  }

  private async warnUnlessDirect(base: string): Promise<void> {
    const peer = this.peers.get(base);
    if (!peer || this.peers.size > 1 || this.isDirect(peer)) return;
    await this.addresses.lookupInProgress(peer.hostname);
    if (!this.isDirect(peer)) this.warn(base);
  }

  private warn(base: string): void {
    const { hostname } = new URL(base);
    if (this.warned || this.peers.size > 1 || !this.addresses.namesSeveralMachines(hostname)) return;
    this.warned = true;
    emitWarning(
      `${hostname} has several addresses, but the client cannot choose among them through fetch, so a frozen node ` +
        "can cost a lease; unless the name is a load balancer's, list every node as an endpoint, or set useFetch to false",
      "HighwaterWarning",
    );
  }

  private readonly onConnecting = (hostname: string): void => {
    if ([...this.peers.values()].some((peer) => peer.hostname === hostname)) this.addresses.refresh(hostname);
  };
}

function isDenial({ status }: Response): boolean {
  return status === 401 || status === 403;
}

async function viaFetch(base: string, { method, path, headers, body }: Message, attempt: Attempt): Promise<Response> {
  const controller = new AbortController();
  attempt.onClose(() => controller.abort());
  // These values of `redirect` and `window` save a copy. With any others, fetch copies each request and its body, in
  // case it has to send them again.
  const response = await fetch(base + path, {
    method, headers: { ...headers }, body, signal: controller.signal, redirect: "error", window: null,
  });
  const header = (name: string): string | undefined => response.headers.get(name) ?? undefined;
  const reader = response.body?.getReader?.(); // a mock or other replacement of fetch may provide no stream
  if (!reader) return { status: response.status, header, body: await response.text() };

  // Cancel the body directly. With `redirect: "error"` and `window: null`, the signal no longer reaches the body after
  // a garbage collection (nodejs/undici#4627).
  attempt.onClose(() => void reader.cancel().catch(() => undefined));
  const chunks: Uint8Array[] = [];
  for (let read = await reader.read(); !read.done; read = await reader.read()) chunks.push(read.value);
  return { status: response.status, header, body: Buffer.concat(chunks).toString() };
}
