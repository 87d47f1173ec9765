// Learns where fetch connects. fetch has no API for this, but Node.js publishes it on diagnostics channels.

import { channel } from "node:diagnostics_channel";
import type { Socket } from "node:net";
import { monotonicMs } from "./clock.js";

/** Where fetch last connected for an endpoint, which shows whether fetch uses a proxy. */
export interface Peer {
  readonly hostname: string;
  readonly port: number;
  /** The remote address. It is undefined if fetch has not connected, or if the remote port is not `port`. */
  address?: string;
  /** The TLS connections that fetch is still opening, and when it began each. */
  readonly opening: Map<Socket, number>;
}

/** The functions to call when fetch begins to connect to a host, unless fetch asks a proxy for a tunnel. */
export const connecting = new Set<(hostname: string) => void>();

interface Event {
  connectParams: { protocol: string; host: string; hostname: string };
  request: { origin: unknown; method: string };
  socket: Socket;
}

const peers = new Map<string, Peer>(); // by origin
const channels: object[] = []; // keeps the diagnostics channels from being garbage collected

export function peerOf(endpoint: string): Peer {
  const { origin, protocol, hostname, port } = new URL(endpoint);
  const peer = peers.get(origin) ??
    { hostname, port: Number(port || (protocol === "https:" ? 443 : 80)), opening: new Map() };
  peers.set(origin, peer);
  if (!channels.length) observe();
  return peer;
}

function observe(): void {
  const peerFor = ({ protocol, host }: Event["connectParams"]): Peer | undefined => peers.get(`${protocol}//${host}`);
  let next: Peer | undefined; // the peer for which fetch is about to create a socket
  let latest = { tunnelled: false }; // the latest connection that fetch has begun
  listen("undici:client:beforeConnect", ({ connectParams }) => {
    next = peerFor(connectParams);
    const connection = latest = { tunnelled: false };
    void Promise.resolve().then(() => {
      // fetch creates its socket synchronously, so stop expecting it. A later socket belongs to another library.
      next = undefined;
      if (!connection.tunnelled) for (const notify of connecting) notify(connectParams.hostname);
    });
  });
  listen("undici:request:create", ({ request }) => {
    if (request.method === "CONNECT") latest.tunnelled = true;
  });
  // Watch the sockets themselves, because fetch reports a connection only after its TLS handshake, which a frozen node
  // never completes.
  listen("net.client.socket", ({ socket }) => {
    const peer = next;
    next = undefined;
    if (!peer) return;
    socket.once("connect", () => record(peer, socket));
    if (!("encrypted" in socket)) return;
    peer.opening.set(socket, monotonicMs());
    for (const event of ["secureConnect", "close"]) socket.once(event, () => peer.opening.delete(socket));
  });
  listen("undici:client:connected", ({ connectParams, socket }) => record(peerFor(connectParams), socket));
  // Record the socket's remote address at each request, and not only when it connects. fetch may reuse a connection
  // that it opened before the Highwater client existed.
  listen("undici:client:sendHeaders", ({ request, socket }) => record(peers.get(String(request.origin)), socket));
}

function listen(name: string, receive: (event: Event) => void): void {
  const source = channel(name);
  source.subscribe((event) => receive(event as Event));
  channels.push(source);
}

function record(peer: Peer | undefined, socket: Socket): void {
  if (peer) peer.address = socket.remotePort === peer.port ? socket.remoteAddress : undefined;
}
