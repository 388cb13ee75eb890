import { BoundedMap } from "../base/bounded.ts";
import { decodeCopy, encodePayload } from "../wire/codec.ts";
import { fingerprint } from "../wire/fingerprint.ts";
import { warnOnce } from "./warn-once.ts";
import type { Work } from "../base/ambient/work.ts";

/** A message whose target drops a repeated id without comparing the values. */
interface IdUse {
  /** Names the operation in the warning, such as `publish sorted`. */
  readonly name: string;
  /** The subject, key or thread in which the id counts. */
  readonly target: string;
  readonly id: string | undefined;
  readonly value: unknown;
  /** Returns a copy of `value` as it was sent. A sender that has the bytes gives this, and saves an encoding. */
  readonly copy?: (() => unknown) | undefined;
}

const REMEMBERED = 10_000;
/** A value as it was sent: its fingerprint, or a function that decodes it. */
type Sent = string | (() => unknown);

/** For each execution, the value that it has first sent with each id. */
const executions = new WeakMap<object, BoundedMap<string, Sent>>();

/**
 * Warns, once for each operation, if one execution of a handler or node sends two values with one
 * id. A send that fails has not used its id. The warning omits the id, which may name a person.
 */
export function watchId<T>(
  { step, request }: Work,
  log: { warn(fields: object, text: string): void } | undefined,
  { name, target, id, value, copy }: IdUse,
  sending: Promise<T>,
): Promise<T> {
  if (id === undefined || log === undefined) return sending;
  const execution = step?.execution ?? request;
  if (execution === undefined) return sending;
  // Most executions send once, and a copy costs a fraction of a fingerprint. Later values are
  // hashed at once, which bounds the memory.
  const sent = executions.has(execution) ? fingerprint(value) : (copy ?? copyOf(value));
  const used = executions.getOrInsertComputed(execution, () => new BoundedMap(REMEMBERED));
  return sending.then((result) => {
    const first = used.getOrInsertComputed(JSON.stringify([name, target, id]), () => sent);
    if (first !== sent && fingerprintOf(first) !== fingerprintOf(sent)) {
      const text = `A handler has used one id for two values of "${name}", so only the first takes effect. Add what tells them apart: { id: \`\${context.id}:name:\${item.id}\` }.`;
      warnOnce({ owner: log, warn: (line) => log.warn({}, line) }, text);
    }
    return result;
  });
}

function copyOf(value: unknown): Sent {
  try {
    const bytes = new Uint8Array(encodePayload(value));
    return () => decodeCopy(bytes);
  } catch {
    return fingerprint(value);
  }
}

function fingerprintOf(sent: Sent): string {
  return typeof sent === "string" ? sent : fingerprint(sent());
}
