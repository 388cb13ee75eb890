import {
  decodeCopy,
  fillDefaults,
  fingerprint,
  getOrInsert,
  isObject,
  passMillisecond,
  validate,
  variationOf,
  warnOnce,
  type Topic,
} from "@plexus/core";
import { fieldNames } from "../../base/dropped-fields.ts";
import { ifReadable } from "../../base/expected-errors.ts";
import type { Logger } from "../../base/log.ts";

type Fields = Readonly<Record<string, string | number>> | undefined;

/** A process parses this many events of a topic twice, if the schema may give them two values. */
const COMPARED = 100;
const compared = new WeakMap<Logger, WeakMap<Topic, number>>();

/** Warns once if the schema has changed a parameter, which subjects and keys take from the input. */
export function warnOfChangedParameter(
  log: Logger,
  topic: Topic,
  input: unknown,
  parsed: unknown,
): void {
  for (const name of topic.parameters) {
    const given = (input as Fields)?.[name];
    const read = (parsed as Fields)?.[name];
    if (given === read || given === undefined || String(given) === String(read)) continue;
    const text = `its schema changes the parameter ${name}. Keys and \`where\` use the published value, so events that look alike to a handler may run at the same time. Normalize ${name} before you publish.`;
    warn(log, topic, text);
  }
}

/** Warns once if the readers or the attempts of a valid event may get different values. */
export function warnOfVaryingValue(log: Logger, topic: Topic, payload: Uint8Array): void {
  const { defaults, transforms } = variationOf(topic.schema);
  if (defaults.size === 0 && !transforms) return;
  const missing = defaults.size > 0 && fillDefaults(topic.schema, decodeCopy(payload));
  if (missing) {
    const text = `an event was stored without ${fieldNames(missing.fields)}, whose default may differ in each parse, so its readers get different values. Let the publisher send the field, or use the event's id or time from the handler's context.`;
    return warn(log, topic, text);
  }
  const counts = getOrInsert(compared, log, () => new WeakMap());
  const count = counts.get(topic) ?? 0;
  if (count >= COMPARED) return;
  counts.set(topic, count + 1);
  const parse = (input: unknown) => ifReadable(() => validate(topic.schema, input).data);
  const input = decodeCopy(payload);
  const first = parse(input);
  if (count === 0) passMillisecond();
  const field = differingField(first, parse(decodeCopy(payload)));
  if (field !== undefined) {
    const text = `its schema gives ${field} another value in each parse, so each attempt and each reader gets its own. Plexus cannot store the result of this transform or default. Set the value before you publish.`;
    warn(log, topic, text);
  } else if (differ(input, decodeCopy(payload))) {
    const text = `a transform of its schema changes its argument in place, so it changes an event once in publish() and again for the reader. Let it return a copy.`;
    warn(log, topic, text);
  }
}

const differ = (x: unknown, y: unknown) => fingerprint(x) !== fingerprint(y);

function differingField(a: unknown, b: unknown): string | undefined {
  const field = isObject(a) && isObject(b) && Object.keys(a).find((key) => differ(a[key], b[key]));
  if (field) return fieldNames([[field]]);
  return differ(a, b) ? "the event" : undefined;
}

function warn(log: Logger, { name }: Topic, text: string): void {
  const write = (line: string) => log.warn({ topic: name }, line);
  warnOnce({ owner: log, warn: write }, `Topic ${name}: ${text}`);
}
