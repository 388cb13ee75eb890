import { stat } from "node:fs/promises";
import { setImmediate as turn } from "node:timers/promises";
import {
  MeshError,
  defined,
  escapeKey,
  fitsNumber,
  isCloudEvent,
  isMeshError,
  parseLongJson,
  quote,
  toMeshError,
  topicSubject,
  validate,
  type Topic,
} from "@plexus/core";
import { eventFromJson, type Mesh } from "@plexus/mesh";
import { Option, type Command } from "commander";
import { z } from "zod";
import { loadModule } from "../arguments/load-module.ts";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { parseInput, readInput } from "../arguments/read-input.ts";
import { assertFile, linesOf, standardInputLines } from "../arguments/read-text.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { note, plural, print, printJson } from "../terminal/output.ts";
import { topicArgument } from "./argument.ts";

interface PublishCommandOptions extends MeshOptions {
  readonly file?: string;
  readonly contract?: string;
  readonly id?: string;
  readonly idField?: string;
}

interface InputEvent {
  /** Where the event is in the input: `Line 7 of orders.jsonl`. */
  readonly place: string;
  readonly value: unknown;
  readonly id: string | undefined;
  readonly size: number;
}

// Limits on the events that wait for the broker's confirmation.
const MAX_WAITING = 500;
const MAX_WAITING_CHARACTERS = 4_000_000;

/** `plexus topic publish` */
export function topicPublishCommand(): Command {
  return meshCommand("publish", "publish one event, or a file with one on each line")
    .argument("<topic>", "as it is declared: bars.{symbol}", topicArgument)
    .argument("[value]", "one event: JSON, @file, or - for standard input")
    .option("--file <path>", "JSON lines, published in order; - for standard input")
    .option(
      "--contract <module>",
      "a module that exports the topic, to check each event against its schema",
    )
    .option("--id <id>", "idempotency key; each line of a file gets <id>-<line number>")
    .addOption(
      new Option("--id-field <name>", "the field that has each event's idempotency key").conflicts(
        "id",
      ),
    )
    .addHelpText(
      "after",
      "\nA topic needs --contract if it is new, is not durable, or has several partitions.\nAn id is remembered for a day, or for the dedupe that the contract states.",
    )
    .meshAction(publish);
}

async function publish(
  mesh: Mesh,
  name: string,
  value: string | undefined,
  options: PublishCommandOptions,
  signal: AbortSignal,
): Promise<void> {
  const { file, contract } = options;
  if ((value === undefined) === (file === undefined))
    throw new UsageError("Give either one event as JSON, or --file with JSON lines.");
  const topic = await (contract === undefined
    ? storedTopic(mesh, name)
    : exportedTopic(contract, name));
  if (file !== undefined && file !== "-") {
    await assertFile(file);
    // Check a whole file first, so that a bad line leaves nothing half done. A pipe can be read only once.
    if ((await stat(file)).isFile())
      for await (const event of eventsIn(topic, file, options, signal)) {
        signal.throwIfAborted();
        await mesh.topics.assertFits(topic, event.value).catch((error: unknown) => {
          throw errorAt(event.place, error);
        });
      }
  }
  const events =
    file === undefined
      ? [eventOf(topic, "The event", (await readInput(value, parserFor(contract))).json, options)]
      : eventsIn(topic, file, options, signal);
  const published = await publishAll(mesh, topic, events, options, signal);
  if (options.json) return printJson({ topic: name, published });
  print(
    `Published ${plural(published, "event")} on ${name}${contract ? "" : ", without a check of the schema"}.`,
  );
}

async function storedTopic(mesh: Mesh, name: string): Promise<Topic> {
  const remedy = "Name a module that exports it: --contract <module>";
  const topic = await mesh.topics.get(name).catch((error: unknown) => {
    if (!isMeshError(error, "NO_TOPIC")) throw error;
    throw new MeshError(
      "NO_TOPIC",
      `${error.message} See plexus topic ls. Is it new, or not durable? ${remedy}`,
    );
  });
  if (topic.durable!.partitions === 1) return topic;
  throw new UsageError(
    `Topic ${name} has several partitions, and only its contract knows which one an event belongs in. ${remedy}`,
  );
}

async function exportedTopic(path: string, name: string): Promise<Topic> {
  const topics = Object.values(await loadModule(path)).filter(
    (one): one is Topic => (one as Topic | null)?.kind === "topic",
  );
  const found = topics.find((one) => one.name === name);
  if (found) return found;
  throw new UsageError(
    `${path} exports no topic ${name}. Its topics: ${topics.map((one) => one.name).join(", ") || "none"}.`,
  );
}

/** Without a schema, a long integer stays a number if subscribers then get it unchanged. */
function parserFor(contract: string | undefined): (text: string) => unknown {
  if (contract !== undefined) return parseLongJson;
  return (text) => parseLongJson(text, fitsNumber);
}

function errorAt(place: string, error: unknown): MeshError {
  const { code, message } = toMeshError(error);
  return new MeshError(code, `${place}: ${message}`);
}

async function* eventsIn(
  topic: Topic,
  file: string,
  { id, idField, contract }: PublishCommandOptions,
  signal: AbortSignal,
): AsyncGenerator<InputEvent> {
  const parse = parserFor(contract);
  let number = 0;
  for await (const line of file === "-" ? standardInputLines(signal) : linesOf(file)) {
    const place = `Line ${++number} of ${file === "-" ? "standard input" : file}`;
    const text = line.trim();
    if (text === "") continue;
    const { json } = parseInput(place, text, "Write each event on one line.", parse);
    if (Array.isArray(json) && contract === undefined)
      throw new UsageError(
        `${place} is a list. Write each event on a line of its own, or give --contract if an event is a list.`,
      );
    yield {
      ...eventOf(topic, place, json, defined({ id: id && `${id}-${number}`, idField })),
      size: text.length,
    };
  }
}

function eventOf(
  topic: Topic,
  place: string,
  json: unknown,
  { id, idField }: PublishCommandOptions,
): InputEvent {
  try {
    const value = eventFromJson(topic, json);
    const { error } = validate(topic.schema, value);
    if (error) throw new UsageError(z.prettifyError(error));
    topicSubject(topic, value); // throws if a parameter is missing
    return { place, value, id: idField === undefined ? id : idIn(value, idField), size: 0 };
  } catch (cause) {
    throw new UsageError(`${place}: ${(cause as Error).message}`, { cause });
  }
}

function idIn(value: unknown, field: string): string {
  const id = (value as Record<string, string | number | bigint> | null)?.[field];
  if (id === "" || !["string", "number", "bigint"].includes(typeof id))
    throw new UsageError(`its field ${quote(field)} must have a text or a number.`);
  return /^[!-~]{1,255}$/.test(String(id)) ? String(id) : escapeKey(String(id));
}

/** Publishes in order, many events at a time, up to the first failure. Returns the number of events. */
async function publishAll(
  mesh: Mesh,
  topic: Topic,
  events: AsyncIterable<InputEvent> | InputEvent[],
  { timeout, contract }: PublishCommandOptions,
  signal: AbortSignal,
): Promise<number> {
  const failed = new AbortController();
  const stop = AbortSignal.any([signal, failed.signal]);
  const waiting: Promise<unknown>[] = [];
  let [published, characters] = [0, 0];
  let mayWarn = !contract && !topic.subject; // the readers of a JSON topic take out the data
  try {
    for await (const { place, value, id, size } of events) {
      stop.throwIfAborted();
      const fail = (error: unknown): void => failed.abort(errorAt(place, error));
      if (mayWarn && isCloudEvent(value)) {
        note(`plexus: ${place} is a CloudEvent. Without --contract, subscribers get it whole.`);
        mayWarn = false;
      }
      waiting.push(
        mesh.publish(topic, value, defined({ id, timeout })).then(() => published++, fail),
      );
      await turn(); // learn of an event that is refused at once, before the next one overtakes it
      if ((characters += size) < MAX_WAITING_CHARACTERS && waiting.length < MAX_WAITING) continue;
      await Promise.all(waiting.splice(0));
      characters = 0;
    }
    await Promise.all(waiting);
    stop.throwIfAborted();
    return published;
  } catch (error) {
    await Promise.all(waiting);
    note(`plexus: stopped after publishing ${plural(published, "event")}.`);
    throw failed.signal.reason ?? error;
  }
}
