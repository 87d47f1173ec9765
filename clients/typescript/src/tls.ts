import { readFileSync } from "node:fs";
import { env } from "node:process";
import { createSecureContext } from "node:tls";
import { BadRequest } from "./errors.js";
import type { ClientOptions } from "./settings.js";

/** Returns a context for the TLS files, or undefined if there are none. */
export function secureContext(options: ClientOptions): object | undefined {
  const ca = readPem("tlsCa", options.tlsCa ?? env.HIGHWATER_TLS_CA);
  const cert = readPem("tlsCert", options.tlsCert ?? env.HIGHWATER_TLS_CERT);
  const key = readPem("tlsKey", options.tlsKey ?? env.HIGHWATER_TLS_KEY);
  if (!cert !== !key) throw new BadRequest("tlsCert and tlsKey must be set together");
  if (!ca && !cert) return undefined;
  try {
    return createSecureContext({ ca, cert, key });
  } catch (cause) {
    throw new BadRequest("tlsCert and tlsKey must be matching, unencrypted PEM files", { cause });
  }
}

function readPem(field: string, path: string | undefined): string | undefined {
  if (!path) return undefined;
  let pem: string;
  try {
    pem = readFileSync(path, "utf8").replace(/\uFEFF/g, "");
  } catch (error) {
    // The path is left out, in case it is the key itself.
    throw new BadRequest(`${field} must be the path of a readable PEM file: ${(error as { code: string }).code}`);
  }
  if (!pem.includes("-----BEGIN ")) throw new BadRequest(`${field} must be a PEM file`);
  return pem;
}
