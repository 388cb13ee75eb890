import { decodeCopy, warnOnce, type Topic } from "@plexus/core";
import type { Logger } from "../../base/log.ts";
import { variationIn, type Wording } from "../../base/varying-values.ts";

type Fields = Readonly<Record<string, string | number>> | undefined;

const EVENT: Wording = {
  missing: (fields) =>
    `an event was stored without ${fields}, whose default may differ in each parse, so its readers get different values. Let the publisher send the field, or use the event's id or time from the handler's context.`,
  differs: (field = "the event") =>
    `its schema gives ${field} another value in each parse, so each attempt and each reader gets its own. Plexus cannot store the result of this transform or default. Set the value before you publish.`,
  changedInPlace: `a transform of its schema changes its argument in place, so it changes an event once in publish() and again for the reader. Let it return a copy.`,
};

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
  const text = variationIn(log, topic.schema, () => decodeCopy(payload), EVENT);
  if (text !== undefined) warn(log, topic, text);
}

function warn(log: Logger, { name }: Topic, text: string): void {
  const write = (line: string) => log.warn({ topic: name }, line);
  warnOnce({ owner: log, warn: write }, `Topic ${name}: ${text}`);
}
