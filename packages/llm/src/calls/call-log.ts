import { randomBytes } from "node:crypto";
import {
  isMeshError,
  quote,
  toMeshError,
  toMs,
  traceOrigin,
  type Duration,
  type Work,
} from "@plexus/core";
import type { Answer } from "../answers/answer.ts";
import { usd } from "../base/amount.ts";
import type { Bucket, Fleet } from "../base/fleet.ts";
import type { Log } from "../base/log.ts";
import type { ModelRequest, Usage } from "../base/model.ts";
import { withoutAttachments } from "../base/attachments.ts";
import { updateEntry } from "../base/update-entry.ts";
import { contentOf } from "./content.ts";
import {
  INDEX,
  PAGE_SIZE,
  callsBucket,
  type CallContent,
  type ModelCall,
  type Page,
} from "./record.ts";
import { readModelCalls } from "./read-calls.ts";
import { Redaction, type RedactionRule } from "./redaction.ts";
import { invalid } from "../base/invalid.ts";

/** Options of the model call log. */
export interface CallLogOptions {
  /**
   * Also logs prompts and answers. A process that uses a forgettable contract does so only under `plexus dev`. Default: the setting of
   * PLEXUS_LLM_CALLS, else false.
   */
  readonly content?: boolean;
  readonly redact?: readonly RedactionRule[];
  /** How long calls stay in the log. Default 24 h. */
  readonly keep?: Duration;
}

/** Selects the logged model calls that began on a thread before a given time (in ms since the epoch). */
export interface CallsOfThread {
  readonly graph: string;
  readonly thread: string;
  readonly before: number;
}

/** The charges of a call so far. */
interface Charged {
  readonly usage: Usage;
  readonly nanoUsd: number;
  readonly unpriced: boolean;
  readonly attempts: number;
  readonly tried: readonly string[];
}

const WRITE_AFTER_MS = 250;
const MAX_WAITING = 1_000;
const MAX_PAGES = 500;
const newId = (): string => randomBytes(8).toString("hex");

/** Opens the call log, or returns undefined if logging is off. Throws `INVALID_CONTRACT` for invalid settings. */
export function openCallLog(
  fleet: Fleet,
  log: Log,
  given: boolean | CallLogOptions | undefined,
): CallLog | undefined {
  const mode = process.env["PLEXUS_LLM_CALLS"] || "off";
  if (!["off", "figures", "content"].includes(mode)) {
    throw invalid(`PLEXUS_LLM_CALLS is off, figures or content, not ${quote(mode)}.`);
  }
  if (!(given ?? mode !== "off")) return undefined;
  const options = typeof given === "boolean" ? {} : (given ?? {});
  const { content = mode === "content", redact = [], keep = "24h", ...rest } = options;
  if (typeof content !== "boolean" || Object.keys(rest).length > 0 || toMs(keep) < 1_000) {
    throw invalid(
      `calls is true, false or { content: boolean, redact: [rules], keep: 1s or more }, not ${quote(given)}.`,
    );
  }
  const redaction = new Redaction(redact);
  return new CallLog(fleet, log, toMs(keep), content ? redaction : undefined);
}

/** Logs model calls in batches, shortly after they end. Logging never delays or fails a call. */
export class CallLog {
  readonly #fleet: Fleet;
  readonly #log: Log;
  readonly #bucket: Bucket;
  readonly #keepMs: number;
  readonly #redaction: Redaction | undefined;
  /** Whether to log content despite forgettable contracts. Only development sets this, because the log cannot erase a person's data. */
  readonly #keepsForgettable = process.env["PLEXUS_LLM_CALLS_FORGETTABLE"] === "1";
  readonly #waiting: { call: ModelCall; content: CallContent | undefined }[] = [];
  #page = { key: newId(), calls: [] as ModelCall[] };
  #timer: NodeJS.Timeout | undefined;
  #writing = Promise.resolve();
  #warned = false;
  #refused = false;

  /** @param redaction undefined if prompts and answers are not logged */
  constructor(fleet: Fleet, log: Log, keepMs: number, redaction: Redaction | undefined) {
    this.#fleet = fleet;
    this.#log = log;
    this.#bucket = callsBucket(fleet);
    this.#keepMs = keepMs;
    this.#redaction = redaction;
  }

  /** Starts the log entry of a call. Returns the function to call when the call ends. */
  begin(
    work: Work,
    agent: string,
    group: string,
    { messages }: ModelRequest,
    cost: Charged,
  ): (answer: Answer | undefined, error: unknown) => void {
    const begun = { id: newId(), at: Date.now(), agent, group, ...traceOrigin(work) };
    const startMs = performance.now();
    return (answer, error) => {
      if (this.#refused) return;
      if (this.#waiting.length >= MAX_WAITING)
        return this.#warn(new Error("The broker takes them too slowly."));
      const model = answer?.model ?? cost.tried.at(-1);
      const tried = [...new Set(cost.tried)];
      const call = {
        ...begun,
        ms: Math.round(performance.now() - startMs),
        outcome: answer ? "ok" : error ? toMeshError(error).code : "CANCELED",
        usage: cost.usage,
        costUsd: usd(cost.nanoUsd),
        ...(cost.unpriced && { unpriced: true as const }),
        attempts: cost.attempts,
        ...(model && { model }),
        ...(tried.length > 1 && { tried }),
        ...(answer?.cache && { cache: answer.cache }),
      };
      let content: CallContent | undefined;
      try {
        if (this.#redaction && (this.#keepsForgettable || !this.#fleet.usesForgettable))
          content = contentOf(this.#redaction, messages.map(withoutAttachments), answer, error);
      } catch (err) {
        this.#warn(err); // a redaction rule threw, so the content is not safe to log
      }
      this.#waiting.push({ call, content });
      if (this.#waiting.length === PAGE_SIZE) void this.flush();
      else this.#timer ??= setTimeout(() => void this.flush(), WRITE_AFTER_MS).unref();
    };
  }

  /** Writes the pending calls. Never rejects. */
  flush(): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    return (this.#writing = this.#writing
      .then(() => this.#write())
      .catch((error: unknown) => this.#warn(error)));
  }

  /** Deletes the prompts and answers of the calls that began on a thread before a time. Their figures stay. */
  async erase({ graph, thread, before }: CallsOfThread): Promise<void> {
    if (this.#redaction === undefined || this.#refused) return;
    await this.flush();
    const filter = { graph, thread, limit: Infinity, content: false };
    for (const { id, at } of await readModelCalls(this.#fleet, filter)) {
      if (at <= before && (await this.#bucket.get(id))) await this.#bucket.put(id, undefined);
    }
  }

  async #write(): Promise<void> {
    const ttl = this.#keepMs;
    while (this.#waiting.length > 0 && !this.#refused) {
      if (this.#page.calls.length === PAGE_SIZE) this.#page = { key: newId(), calls: [] };
      const { key, calls } = this.#page;
      const batch = this.#waiting.splice(0, PAGE_SIZE - calls.length);
      calls.push(...batch.map(({ call }) => call));
      await Promise.allSettled(
        batch.flatMap(({ call, content }) =>
          content ? this.#bucket.put(call.id, content, { ttl }) : [],
        ),
      );
      await this.#bucket.put(key, { keepMs: ttl, calls } satisfies Page, { ttl });
      // Check the index after every write, because a broker restart loses it.
      await updateEntry<string[]>(this.#bucket, INDEX, (pages = []) =>
        pages.includes(key) ? undefined : [key, ...pages].slice(0, MAX_PAGES),
      );
    }
  }

  #warn(err: unknown): void {
    this.#refused ||= isMeshError(err, "UNAUTHORIZED") || isMeshError(err, "LIMIT_EXCEEDED");
    if (!this.#warned) this.#log.warn({ err }, "calls of models are missing in their log");
    this.#warned = true;
  }
}
