// HTTP through the global fetch, so that a program's dispatcher, proxy settings and instrumentation apply.

import { type Attempt, Connections, type Message, type Network, type Response } from "./connections.js";

export class Fetcher implements Network {
  private readonly secure?: Connections;

  /** fetch has no option for TLS files, so with a context for them, HTTPS requests use node:https. */
  constructor(secureContext?: object) {
    this.secure = secureContext && new Connections(secureContext);
  }

  async exchange(base: string, message: Message, attempt: Attempt): Promise<Response> {
    if (this.secure && base.startsWith("https:")) return this.secure.exchange(base, message, attempt);
    const { method, path, headers, body } = message;
    const controller = new AbortController();
    attempt.close = () => controller.abort();
    // With any other redirect and window, fetch copies each request and its body in case it has to be sent again.
    const response = await fetch(base + path, {
      method, headers: { ...headers }, body, signal: controller.signal, redirect: "error", window: null,
    });
    return { status: response.status, hasHeader: (name) => response.headers.has(name), body: await response.text() };
  }

  /** fetch cannot drop its own idle connections. */
  closeIdle(): void {
    this.secure?.closeIdle();
  }
}
