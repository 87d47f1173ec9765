import { env } from "node:process";
import { BadRequest } from "./errors.js";
import type { ClientEvent } from "./events.js";

/** The settings of a client. Most of them default to the environment variables of the command line. */
export interface ClientOptions {
  /** Base URLs, as a list or separated by commas. Default: HIGHWATER_ENDPOINTS, or http://127.0.0.1:8400. */
  endpoints?: string | readonly string[];
  /** The API key that authenticates each request. Default: HIGHWATER_API_KEY. */
  apiKey?: string;
  /** Path of a file with an API key or a token, read again when it changes. Default: HIGHWATER_API_KEY_FILE. */
  apiKeyFile?: string;
  /** Path of the CA bundle that verifies the nodes. Default: HIGHWATER_TLS_CA, or Node's roots. */
  tlsCa?: string;
  /** Path of the client certificate. Default: HIGHWATER_TLS_CERT. */
  tlsCert?: string;
  /** Path of the client certificate's key. Default: HIGHWATER_TLS_KEY. */
  tlsKey?: string;
  /** Limit for each request with its retries, not counting a wait. Default: 10,000. */
  timeoutMs?: number;
  /**
   * With false, requests use the client's own connections. They take less CPU time, but ignore the global dispatcher,
   * proxy variables and a replaced fetch. Default: true.
   *
   * `fetch` cannot be given an address. So even with true, the client switches to its own connections when it fails
   * over to another address of a name, or after a stalled DNS lookup has delayed a request by up to 0.5 s. It cannot
   * switch through a proxy, with a replaced `fetch`, outside Node.js, or if only your dispatcher has the CA or the
   * credentials. It warns only in the last case, because it does not look the name up in the other cases.
   */
  useFetch?: boolean;
  /**
   * Receives retries, failovers, late renewals and losses, in order. It may throw, or return a promise, which delays
   * only later events. Like all code, it must not block the event loop.
   */
  listener?: (event: ClientEvent) => unknown;
}

export function endpoints(options: ClientOptions): string[] {
  const urls = String(options.endpoints ?? (env.HIGHWATER_ENDPOINTS || "http://127.0.0.1:8400")).match(/[^\s,]+/g);
  if (!urls) throw new BadRequest("endpoints must name at least one URL like http://127.0.0.1:8400");
  return urls.map(baseUrl);
}

function baseUrl(endpoint: string): string {
  if (endpoint.includes("@")) throw new BadRequest("endpoints must not contain a user name or password");
  try {
    const url = new URL(endpoint);
    if (/^https?:\/\/[^?#]+$/i.test(endpoint) && !/^\/v1\/*$/.test(url.pathname)) return url.href.replace(/\/+$/, "");
  } catch {
    // The URL cannot be parsed, which is reported with the same BadRequest as any other invalid endpoint.
  }
  throw new BadRequest(`endpoints must be base URLs like http://127.0.0.1:8400, not ${JSON.stringify(endpoint)}`);
}
