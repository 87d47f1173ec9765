// Starts a sequence above an application's own data. A port of client/sequences_ensure.go.

import * as api from "./api.js";
import { BadRequest, HighwaterError, PREFIX } from "./errors.js";
import type { Request } from "./http.js";

/** The largest value of `above`, which leaves the sequence one value to issue. */
export const MAX_ABOVE = 1e15 - 2;

type Send = <T>(request: Request<T>) => Promise<T>;

export async function ensure(send: Send, name: string, above: number): Promise<void> {
  let state = await send(api.getSequence(name)).catch((error) => rethrowUnless("sequence-unknown", error));
  if (!state || state.frozen) {
    try {
      return await startAtLeast(send, name, Math.max(above, state?.last ?? 0) + 1);
    } catch (error) {
      rethrowUnless("sequence-exists", error);
    }
    state = await send(api.getSequence(name)); // another process has started the sequence first
  }
  const next = state.last === null ? state.first : state.last + 1;
  if (next === undefined || next > above) return;
  const detail = `sequence ${name} would next issue ${next}, which is not above ${above}; ` +
    'stop the programs that use it, delete it with "highwater sequence delete", and try again';
  throw new HighwaterError(detail, { problem: { type: `${PREFIX}sequence-exists`, detail } });
}

/**
 * Starts the sequence at `start`, or at the lowest start that the cluster allows if that is higher. It tries `start`
 * first. If the sequence was deleted, or frozen before its first value, the lowest start cannot be read beforehand: the
 * cluster reports it only when it refuses a lower start.
 */
async function startAtLeast(send: Send, name: string, start: number): Promise<void> {
  try {
    await send(api.startSequence(name, start));
  } catch (error) {
    if (!(error instanceof BadRequest) || error.problem?.field !== "start") throw error;
    const lowest = error.problem.lowest_start ?? 0;
    if (lowest <= start || lowest > MAX_ABOVE + 1) throw error;
    await send(api.startSequence(name, lowest));
  }
}

function rethrowUnless(code: string, error: unknown): undefined {
  if (error instanceof HighwaterError && error.code === code) return undefined;
  throw error;
}
