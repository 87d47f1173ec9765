// HTTP over the client's own connections, with node:http and node:https.

import * as http from "node:http";
import * as https from "node:https";
import { urlToHttpOptions } from "node:url";
import { watched } from "./wire.js";

const IDLE_MS = 4000; // limits connecting, and how long an unused connection is kept

/** The caller's handle on one request. */
export class Attempt {
  /** Whether any of the request may have left this process. It is true unless a socket proves otherwise. */
  sent = true;
  /** Abandons the request. The network sets it. */
  close?: () => void;
}

export interface Message {
  method: string;
  path: string;
  headers: Record<string, string>;
  body?: string;
}

export interface Response {
  status: number;
  /** Takes a lower-case name. */
  hasHeader(name: string): boolean;
  body: string;
}

/** Carries requests to the nodes. */
export interface Network {
  exchange(base: string, message: Message, attempt: Attempt): Promise<Response>;
  closeIdle(): void;
}

interface Endpoint {
  secure: boolean;
  hostname: string;
  port?: number;
  prefix: string;
  agent: http.Agent;
}

export class Connections implements Network {
  private readonly endpoints = new Map<string, Endpoint>();

  constructor(private readonly secureContext?: object) {}

  exchange(base: string, { method, path, headers, body }: Message, attempt: Attempt): Promise<Response> {
    return new Promise((resolve, reject) => {
      const { secure, hostname, port, prefix, agent } = this.endpoint(base);
      const request = (secure ? https : http).request({ hostname, port, agent, method, path: prefix + path, headers });
      attempt.close = () => request.destroy();
      const progress = watched.get(headers["Idempotency-Key"]);
      if (progress) progress.observed++;
      const written = (): void => {
        attempt.sent = true;
        if (progress) progress.written = true;
      };
      request.on("socket", (socket) => {
        if (!socket.connecting) return written();
        attempt.sent = false;
        socket.once(secure ? "secureConnect" : "connect", written);
      });
      request.on("timeout", () => {
        if (!attempt.sent) request.destroy(new Error("timed out"));
      });
      request.on("response", (response) => {
        let text = "";
        const hasHeader = (name: string): boolean => name in response.headers;
        written();
        response.setEncoding("utf8");
        response.on("data", (chunk) => (text += chunk));
        response.on("end", () => resolve({ status: response.statusCode, hasHeader, body: text }));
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
