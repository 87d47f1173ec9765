// HTTP over the client's own connections, with node:http and node:https.

import * as http from "node:http";
import * as https from "node:https";
import type { Socket } from "node:net";
import type { SecureContext } from "node:tls";
import { urlToHttpOptions } from "node:url";
import { createGunzip } from "node:zlib";
import { AddressBook, type Lookup } from "./addresses.js";
import type { TlsFiles } from "./tls.js";
import { watched } from "./wire.js";

const IDLE_MS = 30_000; // the time limit for connecting, and how long an unused connection is kept
const MAX_IDLE = 64; // the most idle connections per pool

/** The caller's handle on one request. */
export class Attempt {
  /** Whether any of the request may have left this process. It is true unless a socket proves otherwise. */
  sent = true;
  closed = false;
  /**
   * Whether this attempt has been added to `Progress.observed`, the number of its request's attempts for which the
   * client can tell whether they were sent.
   */
  observed = false;
  private abandon?: () => void;

  /** `slot` is the index of the IP address to use, among the addresses of the endpoint's host name. */
  constructor(readonly slot = 0) {}

  /** Abandons the request. */
  close(): void {
    this.closed = true;
    this.abandon?.();
  }

  /**
   * Sets the function that `close` calls to abandon the request. The `Network` that sends the request sets a function
   * that suits the request's current state.
   */
  onClose(abandon: () => void): void {
    this.abandon = abandon;
    if (this.closed) abandon();
  }
}

export interface Message {
  method: string;
  path: string;
  headers: Record<string, string>;
  body?: string;
  /**
   * Whether this is a waiting acquire. It can occupy a connection for long, so it must not take one that a renewal may
   * need.
   */
  waits?: boolean;
}

export interface Response {
  status: number;
  /** Returns the value of a header, whose name must be in lower case. */
  header(name: string): string | undefined;
  body: string;
}

/** Carries requests to the nodes. */
export interface Network {
  exchange(base: string, message: Message, attempt: Attempt): Promise<Response>;
  /** Returns the number of the endpoint's addresses among which an attempt can choose, which is at least 1. */
  slots(base: string): number;
  /** Notes that the idle connections may all lead to a failed node behind a TCP balancer. */
  suspect(): void;
  closeIdle(): void;
}

export class Connections implements Network {
  private readonly pools = new Map<string, Pool>();

  constructor(private readonly tls?: TlsFiles, private readonly addresses = new AddressBook()) {}

  exchange(base: string, message: Message, attempt: Attempt): Promise<Response> {
    const key = `${message.waits ? "waits" : "others"} ${attempt.slot} ${base}`;
    const pool = this.pools.get(key) ?? new Pool(base, this.addresses.lookup(attempt.slot), this.tls);
    this.pools.set(key, pool);
    return pool.exchange(message, attempt);
  }

  slots(base: string): number {
    return Math.max(this.addresses.of(new URL(base).hostname).length, 1);
  }

  suspect(): void {
    for (const pool of this.pools.values()) pool.suspect = true;
  }

  closeIdle(): void {
    for (const pool of this.pools.values()) retire(pool.agent);
    this.pools.clear();
  }
}

/** Connections to one address of an endpoint. */
class Pool {
  agent: http.Agent;
  suspect = false;
  private replacing = false;
  private readonly url: ReturnType<typeof urlToHttpOptions>;
  private readonly prefix: string;
  private readonly secure: boolean;

  constructor(base: string, private readonly lookup: Lookup, private readonly tls?: TlsFiles) {
    this.url = urlToHttpOptions(new URL(base));
    this.prefix = new URL(base).pathname.replace(/\/$/, "");
    this.secure = this.url.protocol === "https:";
    this.agent = this.newAgent();
  }

  exchange(message: Message, attempt: Attempt): Promise<Response> {
    const replace = this.suspect && !this.replacing && idle(this.agent).length;
    this.suspect = false;
    return replace ? this.replace(message, attempt) : this.send(this.agent, message, attempt);
  }

  /**
   * Sends a request on a new connection, and closes the old connections only once the new connection works. With TLS,
   * only a response shows that, because in TLS 1.3 a server rejects our certificate after we have written the request.
   */
  private async replace(message: Message, attempt: Attempt): Promise<Response> {
    const fresh = this.newAgent();
    this.replacing = true;
    try {
      return await this.send(fresh, message, attempt, () => {
        retire(this.agent);
        this.agent = fresh;
        this.replacing = false;
      });
    } catch (error) {
      if (this.agent === fresh) throw error;
      this.replacing = false;
      const rejected = /CERT|UNKNOWN_CA/.test(String((error as NodeJS.ErrnoException).code));
      if (attempt.closed || (attempt.sent && !rejected)) throw error;
      return this.send(this.agent, message, attempt);
    }
  }

  private send(agent: http.Agent, message: Message, attempt: Attempt, connected?: () => void): Promise<Response> {
    return new Promise((resolve, reject) => {
      const { method, path, headers, body } = message, { hostname, port } = this.url;
      const request = (this.secure ? https : http)
        .request({ hostname, port, agent, method, path: this.prefix + path, headers });
      const progress = watched.get(headers["Idempotency-Key"]);
      if (progress && !attempt.observed) progress.observed++;
      attempt.observed = true;
      const written = (): void => {
        attempt.sent = true;
        if (progress) progress.written = true;
      };
      request.on("socket", (socket) => {
        if (!socket.connecting && !socket.destroyed) return written();
        attempt.sent = false;
        socket.once(this.secure ? "secureConnect" : "connect", () => {
          written();
          if (!this.secure) connected?.();
        });
      });
      request.on("timeout", () => {
        if (!attempt.sent) request.destroy(new Error("timed out"));
      });
      request.on("response", (response) => {
        written();
        if (this.secure) connected?.();
        read(response).then(resolve, reject);
      });
      request.on("error", reject);
      request.end(body);
      attempt.onClose(() => request.destroy());
    });
  }

  private newAgent(): http.Agent {
    const options = {
      keepAlive: true, timeout: IDLE_MS, maxFreeSockets: MAX_IDLE, lookup: this.lookup,
      autoSelectFamily: true, // tries every IP address of the host name, not only the first
    };
    if (!this.secure) return new http.Agent(options);
    return this.tls ? reloadingAgent(options, this.tls) : new https.Agent(options);
  }
}

/** Returns an agent that uses the current TLS files for each new connection. */
function reloadingAgent(options: https.AgentOptions, tls: TlsFiles): https.Agent {
  const current = (): { secureContext: SecureContext } => ({ secureContext: tls.current() as SecureContext });
  // TLS sessions are not resumed, because that would keep the client's old certificate, and not verify the node's.
  const agent = new https.Agent({ ...options, ...current(), maxCachedSessions: 0 }), { createConnection } = agent;
  agent.createConnection = (target, callback) => createConnection.call(agent, { ...target, ...current() }, callback);
  return agent;
}

function read(response: http.IncomingMessage): Promise<Response> {
  return new Promise((resolve, reject) => {
    const header = (name: string): string | undefined => response.headers[name]?.toString();
    // Decompress gzip, because some proxies compress without being asked.
    const source = header("content-encoding") === "gzip" ? response.pipe(createGunzip()) : response;
    let body = "";
    source.setEncoding("utf8");
    source.on("data", (chunk) => (body += chunk));
    source.on("end", () => resolve({ status: response.statusCode ?? 0, header, body }));
    source.on("error", reject);
    response.on("error", reject);
  });
}

function idle(agent: http.Agent): Socket[] {
  return Object.values(agent.freeSockets).flatMap((sockets) => sockets ?? []);
}

/** Closes an agent's idle connections, and the others when their requests have finished. */
function retire(agent: http.Agent): void {
  agent.maxFreeSockets = 0;
  for (const socket of idle(agent)) socket.destroy();
}
