// The parts of Node.js that this package uses, so that tsc alone can build it.

declare module "node:process" {
  export const env: Record<string, string | undefined>;
  export const pid: number;
  export function emitWarning(message: string, type: string): void;
}
declare module "node:buffer" {
  export const Buffer: { byteLength(text: string): number; concat(chunks: Uint8Array[]): { toString(): string } };
}
declare module "node:os" {
  export function hostname(): string;
}
declare module "node:crypto" {
  export function randomUUID(): string;
  export function createHash(algorithm: "sha256"): { update(data: Uint8Array): { digest(encoding: "hex"): string } };
}
declare module "node:diagnostics_channel" {
  /** Each of undici's channels has some of these fields. */
  interface Message {
    request: { headers: unknown };
    connectParams: { protocol: string; hostname: string; port: string };
    socket: { remoteAddress?: string; remotePort?: number };
  }
  export function channel(name: string): { subscribe(listener: (message: Message) => void): void };
}
declare module "node:dns" {
  export interface Address {
    address: string;
    family: number;
  }
  export const ADDRCONFIG: number;
  export function lookup(
    name: string, options: { all: true; hints: number }, callback: (error: Error | null, addresses: Address[]) => void,
  ): void;
}
declare module "node:net" {
  export function isIP(text: string): number;
}
declare module "node:zlib" {
  export function createGunzip(): import("node:http").Readable;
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
  export function readFileSync(path: string, encoding: "utf8" | "latin1"): string;
  export function statSync(path: string): { isFile(): boolean };
}
declare module "node:path" {
  export function resolve(path: string): string;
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
    destroyed: boolean;
    once(event: "connect" | "secureConnect", listener: () => void): void;
    destroy(): void;
  }
  interface Readable {
    setEncoding(encoding: "utf8"): void;
    on(event: "data", listener: (chunk: string) => void): void;
    on(event: "end", listener: () => void): void;
    on(event: "error", listener: (error: Error) => void): void;
  }
  interface IncomingMessage extends Readable {
    statusCode: number;
    headers: Record<string, string | undefined>;
    pipe(to: Readable): Readable;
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
    maxFreeSockets: number;
    freeSockets: Record<string, Socket[]>;
  }
  export function request(options: {
    hostname: string; port?: number; agent: Agent; method: string; path: string; headers: Record<string, string>;
  }): ClientRequest;
}
declare module "node:https" {
  export { Agent, request } from "node:http";
}
