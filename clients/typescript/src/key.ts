import { readFileSync, statSync } from "node:fs";
import { resolve } from "node:path";
import { env } from "node:process";
import { monotonicMs } from "./clock.js";
import { BadRequest } from "./errors.js";
import type { ClientOptions } from "./settings.js";

const MAX_AGE_MS = 1000; // how long a key is used without reading its file again
const MAX_SIZE = 64 << 10;

/** The API key or token that requests present: a fixed value, or the last valid content of a file. */
export class Key {
  readonly path?: string;
  private value: string;
  private readAt = monotonicMs();

  constructor({ apiKey, apiKeyFile }: ClientOptions) {
    if (apiKey && apiKeyFile) throw new BadRequest("apiKey and apiKeyFile must not both be set");
    this.value = String(apiKey ?? env.HIGHWATER_API_KEY ?? "").trim();
    const path = apiKeyFile || ((apiKey ?? null) === null && !this.value && env.HIGHWATER_API_KEY_FILE?.trim());
    if (path) {
      try {
        // Symbolic links are not resolved, because Kubernetes replaces the file by redirecting a link.
        this.path = resolve(path);
        this.value = read(this.path);
      } catch (error) {
        // The error omits the path, in case the user has passed the API key itself as the path.
        const { code, message } = error as Error & { code?: string };
        const field = apiKeyFile ? "apiKeyFile" : "HIGHWATER_API_KEY_FILE";
        throw new BadRequest(`${field} must name a file with an API key or a token: ${code ?? message}`);
      }
    } else if (/[^!-~]/.test(this.value)) {
      throw new BadRequest("apiKey must be an ASCII string without spaces or control characters");
    }
  }

  /** Returns the key, or "" for none. While the file is unreadable, empty or invalid, it returns the previous key. */
  current(): string {
    if (this.path && monotonicMs() - this.readAt >= MAX_AGE_MS) {
      this.readAt = monotonicMs();
      try {
        if (statSync(this.path).isFile()) this.value = read(this.path); // read only a regular file: a pipe would block
      } catch {
        // Keep the previous key. The next read of the file may succeed.
      }
    }
    return this.value;
  }

  /** Makes the next request read the file. */
  expire(): void {
    this.readAt = -Infinity;
  }
}

function read(path: string): string {
  const bytes = readFileSync(path, "latin1");
  // Decode a UTF-16 file by dropping its byte order mark and zero bytes, which suffices because a key is ASCII.
  const text = /^(\xFF\xFE|\xFE\xFF)/.test(bytes) ? bytes.slice(2).split("\0").join("") : bytes;
  const key = text.replace(/^\xEF\xBB\xBF/, "").trim().replace(/^(["'])(.*)\1$/, "$2");
  if (bytes.length > MAX_SIZE || !/^[!-~]+$/.test(key)) {
    throw new Error("the file must have one line of ASCII without spaces, of at most 64 KiB");
  }
  return key;
}
