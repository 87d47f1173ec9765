// Learns whether a request has left the process. fetch has no API for this, but Node.js publishes it on diagnostics
// channels.

import { channel } from "node:diagnostics_channel";

export interface Progress {
  /**
   * The number of the request's attempts for which the client can tell whether they were sent. An attempt counts once
   * fetch or node:http has created its HTTP request.
   */
  observed: number;
  /**
   * Whether fetch has reported any attempt of this request on the diagnostics channels. If so, it reports every attempt
   * that it sends, so an unreported attempt was not sent. Such an attempt is one that fetch holds back during a TLS
   * handshake.
   */
  fetchReports: boolean;
  written: boolean;
}

/** The requests in progress, by idempotency key. */
export const watched = new Map<string, Progress>();

function listen(name: string, update: (progress: Progress) => void): object {
  const source = channel(name);
  source.subscribe((event) => {
    const { request } = event as { request: { headers: unknown } };
    const key = watched.size && /idempotency-key\W+([\w-]+)/i.exec(String(request.headers))?.[1];
    const progress = key && watched.get(key);
    if (progress) update(progress);
  });
  return source;
}

const channels: object[] = []; // keeps the diagnostics channels from being garbage collected

export function watch(key: string): Progress {
  if (!channels.length) channels.push(
    listen("undici:request:create", (progress) => {
      progress.observed++;
      progress.fetchReports = true;
    }),
    listen("undici:client:sendHeaders", (progress) => (progress.written = true)),
    // For some HTTP/2 requests, this is the only sign that they were sent.
    listen("undici:request:bodySent", (progress) => (progress.written = true)),
  );
  const progress = { observed: 0, fetchReports: false, written: false };
  watched.set(key, progress);
  return progress;
}
