import { X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { resolve } from "node:path";
import { env } from "node:process";
import { createSecureContext } from "node:tls";
import { BadRequest } from "./errors.js";
import type { ClientOptions } from "./settings.js";

type Files = Partial<Record<"ca" | "cert" | "key", string>>;

/** Returns the configured TLS files, or undefined if there are none. */
export function tlsFiles(options: ClientOptions): TlsFiles | undefined {
  const ca = absolute(options.tlsCa ?? env.HIGHWATER_TLS_CA);
  const cert = absolute(options.tlsCert ?? env.HIGHWATER_TLS_CERT);
  const key = absolute(options.tlsKey ?? env.HIGHWATER_TLS_KEY);
  return ca || cert || key ? new TlsFiles({ ca, cert, key }) : undefined;
}

/** The last valid CA bundle, and the last valid pair of certificate and key. */
export class TlsFiles {
  private pem: Files;
  private context: object; // a SecureContext, typed as object so that our declarations need no @types/node

  constructor(private readonly paths: Files) {
    const { ca, cert, key } = paths;
    this.pem = { ca: readPem("tlsCa", ca), cert: readPem("tlsCert", cert), key: readPem("tlsKey", key) };
    if (!cert !== !key) throw new BadRequest("tlsCert and tlsKey must be set together");
    try {
      this.context = createSecureContext(this.pem);
    } catch (cause) {
      throw new BadRequest("tlsCert and tlsKey must be matching, unencrypted PEM files", { cause });
    }
  }

  /** Reads the files again, and returns the SecureContext for a new connection. */
  current(): object {
    this.reload("ca");
    this.reload("cert", "key");
    return this.context;
  }

  private reload(...names: (keyof Files)[]): void {
    try {
      const pem = { ...this.pem };
      for (const name of names) {
        const path = this.paths[name];
        // Read only a regular file, because a pipe would block.
        if (path && statSync(path).isFile()) pem[name] = readPem(name, path);
      }
      if (names.every((name) => pem[name] === this.pem[name])) return;
      if (pem.ca && pem.ca !== this.pem.ca) checkBundle(pem.ca);
      this.context = createSecureContext(pem);
      this.pem = pem;
    } catch {
      // Keep the previous TLS context, because the files may be half replaced. The next connection reads them again.
    }
  }
}

/** Throws unless the bundle has certificates and all are intact. createSecureContext would skip corrupt ones. */
function checkBundle(pem: string): void {
  for (const block of pem.match(/-----BEGIN [^-]*CERTIFICATE.*?(?=-----BEGIN |$)/gs) ?? [pem]) {
    new X509Certificate(block);
  }
}

/** Makes a path absolute, but keeps symbolic links, because Kubernetes redirects them. */
function absolute(path?: string): string | undefined {
  return path && typeof path === "string" ? resolve(path) : path;
}

function readPem(field: string, path: string | undefined): string | undefined {
  if (!path) return undefined;
  let pem: string;
  try {
    pem = readFileSync(path, "utf8").replace(/\uFEFF/g, "");
  } catch (error) {
    // The error omits the path, in case the user has passed the private key itself as the path.
    throw new BadRequest(`${field} must be the path of a readable PEM file: ${(error as { code: string }).code}`);
  }
  if (!pem.includes("-----BEGIN ")) throw new BadRequest(`${field} must be a PEM file`);
  return pem;
}
