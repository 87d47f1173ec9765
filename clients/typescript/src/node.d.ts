// The parts of Node.js that this package uses, so that tsc alone can build it.

declare module "node:process" {
  export const env: Record<string, string | undefined>;
  export const pid: number;
  export function emitWarning(message: string, type: string): void;
}
declare module "node:buffer" {
  export const Buffer: { byteLength(text: string): number };
}
declare module "node:os" {
  export function hostname(): string;
}
declare module "node:crypto" {
  export function randomUUID(): string;
  export function createHash(algorithm: "sha256"): { update(data: Uint8Array): { digest(encoding: "hex"): string } };
}
declare module "node:diagnostics_channel" {
  export function channel(name: string): {
    subscribe(listener: (message: { request: { headers: unknown } }) => void): void;
  };
}
declare module "node:perf_hooks" {
  export const performance: Performance;
}
declare module "node:timers" {
  export function setTimeout(callback: () => void, delayMs: number): number;
  export function setInterval(callback: () => void, delayMs: number): number;
  export function clearTimeout(timer: number | undefined): void;
  export function clearInterval(timer: number | undefined): void;
}
declare module "node:fs" {
  export function readFileSync(path: string, encoding: "utf8"): string;
}
declare module "node:tls" {
  export function createSecureContext(options: { ca?: string; cert?: string; key?: string }): object;
}
declare module "node:url" {
  export function urlToHttpOptions(url: URL): { protocol: string; hostname: string; port?: number; pathname: string };
}
declare module "node:http" {
  interface Socket {
    connecting: boolean;
    once(event: "connect" | "secureConnect", listener: () => void): void;
    destroy(): void;
  }
  interface IncomingMessage {
    statusCode: number;
    headers: Record<string, unknown>;
    setEncoding(encoding: "utf8"): void;
    on(event: "data", listener: (chunk: string) => void): void;
    on(event: "end", listener: () => void): void;
    on(event: "error", listener: (error: Error) => void): void;
  }
  interface ClientRequest {
    on(event: "socket", listener: (socket: Socket) => void): void;
    on(event: "timeout", listener: () => void): void;
    on(event: "response", listener: (response: IncomingMessage) => void): void;
    on(event: "error", listener: (error: Error) => void): void;
    end(body?: string): void;
    destroy(error?: Error): void;
  }
  export class Agent {
    constructor(options: { keepAlive: boolean; timeout: number; secureContext?: object });
    freeSockets: Record<string, Socket[]>;
  }
  export function request(options: {
    hostname: string; port?: number; agent: Agent; method: string; path: string; headers: Record<string, string>;
  }): ClientRequest;
}
declare module "node:https" {
  export { Agent, request } from "node:http";
}
