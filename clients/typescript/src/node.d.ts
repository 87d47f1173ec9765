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
declare module "node:stream/consumers" {
  export function text(stream: AsyncIterable<Uint8Array>): Promise<string>;
}
declare module "node:https" {
  export class Agent {
    constructor(options: { keepAlive: boolean; timeout: number; secureContext: object });
  }
  interface ClientRequest {
    on(event: "error", listener: (error: Error) => void): this;
    on(event: "socket", listener: (socket: { once(event: "secureConnect", listener: () => void): void }) => void): this;
    reusedSocket: boolean;
    end(body?: string): void;
  }
  export function request(
    url: string,
    options: { agent: Agent; method: string; headers: Record<string, string>; signal: AbortSignal },
    callback: (response: AsyncIterable<Uint8Array> & { statusCode: number; headers: object }) => void,
  ): ClientRequest;
}
