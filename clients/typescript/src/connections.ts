// HTTP over pooled connections. This uses node:http because fetch costs several times as much CPU time per request, and
// neither takes TLS files nor tells whether a request was sent.

import * as http from "node:http";
import * as https from "node:https";
import { urlToHttpOptions } from "node:url";

const IDLE_MS = 4000; // limits connecting, and how long an unused connection is kept

/** The caller's handle on one request. */
export class Attempt {
  /** Whether any of the request may have left this process. It is true unless a socket proves otherwise. */
  sent = true;
  /** @internal Published types must not depend on those of Node.js. */
  request?: http.ClientRequest;

  close(): void {
    this.request?.destroy();
  }
}

export interface Message {
  method: string;
  path: string;
  headers: Record<string, string>;
  body?: string;
}

export interface Response {
  status: number;
  /** By lower-case name. */
  headers: Record<string, unknown>;
  body: string;
}

interface Endpoint {
  secure: boolean;
  hostname: string;
  port?: number;
  prefix: string;
  agent: http.Agent;
}

export class Connections {
  private readonly endpoints = new Map<string, Endpoint>();

  constructor(private readonly secureContext?: object) {}

  exchange(base: string, { method, path, headers, body }: Message, attempt: Attempt): Promise<Response> {
    return new Promise((resolve, reject) => {
      const { secure, hostname, port, prefix, agent } = this.endpoint(base);
      const request = (secure ? https : http).request({ hostname, port, agent, method, path: prefix + path, headers });
      attempt.request = request;
      request.on("socket", (socket) => {
        if (!socket.connecting) return;
        attempt.sent = false;
        socket.once(secure ? "secureConnect" : "connect", () => (attempt.sent = true));
      });
      request.on("timeout", () => {
        if (!attempt.sent) request.destroy(new Error("timed out"));
      });
      request.on("response", (response) => {
        let text = "";
        attempt.sent = true;
        response.setEncoding("utf8");
        response.on("data", (chunk) => (text += chunk));
        response.on("end", () => resolve({ status: response.statusCode, headers: response.headers, body: text }));
        response.on("error", reject);
      });
      request.on("error", reject);
      request.end(body);
    });
  }

  closeIdle(): void {
    for (const { agent } of this.endpoints.values()) {
      for (const socket of Object.values(agent.freeSockets).flat()) socket.destroy();
    }
  }

  private endpoint(base: string): Endpoint {
    let endpoint = this.endpoints.get(base);
    if (!endpoint) {
      const { protocol, hostname, port, pathname } = urlToHttpOptions(new URL(base));
      const secure = protocol === "https:";
      const options = { keepAlive: true, timeout: IDLE_MS };
      const agent = secure
        ? new https.Agent({ ...options, secureContext: this.secureContext })
        : new http.Agent(options);
      endpoint = { secure, hostname, port, prefix: pathname.replace(/\/$/, ""), agent };
      this.endpoints.set(base, endpoint);
    }
    return endpoint;
  }
}
