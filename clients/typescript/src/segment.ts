import { createHash } from "node:crypto";
import { BadRequest } from "./errors.js";
import { describe } from "./validate.js";

const MAX_SEGMENT = 128;

/**
 * Turns any text, such as a URL, into one valid segment of a name, of at most 128 bytes. Different texts give
 * different segments, barring a SHA-256 collision. The Go and Python clients give the same result. An integer stands for its
 * decimal digits.
 */
export function nameSegment(text: string | number | bigint): string {
  if (typeof text === "bigint" || Number.isSafeInteger(text)) text = String(text);
  if (typeof text !== "string") throw new BadRequest(`text must be a string or a safe integer, not ${describe(text)}`);
  const bytes = Uint8Array.from([...text].flatMap(utf8));
  const escaped = Array.from(bytes, escapeByte).join("");
  if (!["", ".", ".."].includes(escaped) && escaped.length <= MAX_SEGMENT) return escaped;
  const suffix = `=${createHash("sha256").update(bytes).digest("hex")}`;
  return escaped.slice(0, MAX_SEGMENT - suffix.length) + suffix;
}

/** Encodes a lone surrogate like any other code point. TextEncoder would give them all the same bytes. */
function utf8(character: string): number[] {
  if (!/\p{Cs}/u.test(character)) return [...new TextEncoder().encode(character)];
  const unit = character.charCodeAt(0);
  return [0xed, 0x80 | (unit >> 6) & 0x3f, 0x80 | unit & 0x3f];
}

function escapeByte(byte: number): string {
  const character = String.fromCharCode(byte);
  return /[\w.~-]/.test(character) ? character : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
}
