import { randomUUID } from "node:crypto";
import {
  DEFAULT_TENANT,
  MeshError,
  canceledError,
  NO_WORK,
  escapeKey,
  fingerprint,
  fromJson,
  isTransient,
  quote,
  raceSignal,
  settledWithin,
  toJson,
  toJsonSchema,
  toMs,
  traceOrigin,
  type Work,
  type PersonWait,
  type WaitEnd,
} from "@plexus/core";
import { z } from "zod";
import { problemOf } from "../../base/json-schema-problem.ts";
import { aboutWhom } from "../../base/key.ts";
import { awaitPerson, askerOf, type Asker } from "../../runtime/executor/person-waits.ts";
import type { Session } from "../../session.ts";
import { checkName, checkPeople, checkSize, invalid } from "./checks.ts";
import { detach, removeDependent, removeReader, withReader } from "./dependents.ts";
import { trailOf } from "./event-trail.ts";
import type { Expiry } from "./expiry.ts";
import { placeOf, type Dependent, type Note } from "./notes.ts";
import type { AskOptions, Question, QuestionAnswer } from "./question.ts";
import type { QuestionReader } from "./reader.ts";
import { isUnread } from "./retention.ts";
import { digest } from "./known-threads.ts";
import { REPLACED, post, type Posting, type Request } from "./versions.ts";
import { closedOf, expiryOf, tenantOf, viewOf, type Sources } from "./view.ts";
import { ledgerOf } from "../../runtime/handler-context.ts";

/** The polling interval while waiting for an answer. A cluster can lose a change notification, and a rule may have been added. */
const REREAD_MS = 5_000;
const ASKED_AGAIN =
  "a question has changed, and is asked again. If no deploy has changed it, compute what varies, " +
  "such as the time, in an effect";
const LEFT_OPEN =
  "work has ended before its questions.ask(). The question stays open, but nothing acts on the " +
  "answer after this process has ended. Await it, or use questions.post() and questions.wait()";

/** Posts a program's questions, and waits for their answers. */
export class Asking {
  readonly #session: Session;
  readonly #reader: QuestionReader;
  readonly #expiry: Expiry;
  /** For each execution, the fingerprint of the first question that it has asked under each key. */
  readonly #asked = new WeakMap<object, Map<string, string>>();

  constructor(session: Session, reader: QuestionReader, expiry: Expiry) {
    this.#session = session;
    this.#reader = reader;
    this.#expiry = expiry;
  }

  async post(
    work: Work,
    question: unknown,
    options: AskOptions,
    dependent?: Dependent,
  ): Promise<Question> {
    const { key = randomUUID(), to = [], from = this.#session.name, expires, otherwise } = options;
    if ((question ?? "") === "") throw invalid("A question is a text, or data. This one is empty.");
    if (typeof key !== "string" || key === "") throw invalid(`key is a text, not ${quote(key)}.`);
    if (options.schema && typeof options.schema.safeParse !== "function")
      throw invalid("schema is a zod schema, such as z.boolean().");
    const remindMs = options.remind === undefined ? undefined : toMs(options.remind);
    if (remindMs !== undefined && remindMs < 1_000) throw invalid("remind is at least 1s.");
    checkSize("A question", [question, otherwise]);
    const schema = options.schema ? { ...toJsonSchema(options.schema, "input") } : {};
    checkSize("A question's schema", schema);
    if (otherwise !== undefined) {
      const problem = expires === undefined ? "It needs expires." : problemOf(schema, otherwise);
      if (problem)
        throw invalid(
          `otherwise must be a valid answer, because it is used when the question expires. ${problem}`,
        );
    }
    const tenant =
      options.tenant === undefined
        ? (work.tenant ?? DEFAULT_TENANT)
        : checkName("tenant", options.tenant);
    const { trace, handled } = traceOrigin(work);
    const [value, askedAt] = [toJson(question), Date.now()];
    const fresh = {
      asked: {
        from: checkName("from", from),
        value,
        schema,
        askedAt,
        ...(trace && { trace }),
        ...(handled && { task: handled }),
      },
      tenant,
      about: options.about === undefined ? work.task?.about : escapeKey(aboutWhom(options.about)),
      cascade: trailOf(work),
      to: checkPeople(to),
      remindMs,
      dependents: dependent && [dependent],
      readers: dependent && [dependent.work],
      expiry: expires === undefined ? undefined : { at: askedAt + toMs(expires), otherwise },
    };
    const changer = this.#changerOf(askerOf(work), key, value);
    const put = async (first: string): Promise<Note> => {
      const shard = placeOf(first);
      if (ledgerOf(work)?.shards.add(shard) === false) await this.#reader.notes.addLate(shard);
      const posting = await this.#reader.notes.updateVersions(first, (versions): Posting => {
        const foreign = versions.find((one) => areStrangers(one.tenant, tenant));
        if (foreign) return { note: foreign, changed: [] };
        return post(
          versions.map((one) => unlessLeftOver(work, one)),
          { key, first, fresh, dependent, changer },
        );
      });
      if ("failure" in posting) throw posting.failure;
      const { note, replaces } = posting;
      if (replaces)
        this.#session.log.warn({ question: note.id, earlier: replaces.id }, ASKED_AGAIN);
      return note;
    };
    // The first tenant to use a key gets the plain id, which stored questions have. Each further tenant gets its own id.
    const [plain, own] = [digest(key), digest(key, tenant)];
    const isApart = options.key !== undefined && (await this.#needsOwnId(plain, own, tenant));
    let note = await put(isApart ? own : plain);
    if (areStrangers(note.tenant, tenant)) note = await put(own);
    return viewOf(await this.#reader.ofProgram(note));
  }

  /** Only a later execution may change a question. Within one, another question is a key's mistake. */
  #changerOf(asker: Asker | undefined, key: string, value: unknown): Request["changer"] {
    if (asker === undefined) return undefined;
    const asked = this.#asked.getOrInsertComputed(
      asker.execution.workEnd,
      () => new Map<string, string>(),
    );
    const print = fingerprint(value);
    if (asked.getOrInsertComputed(key, () => print) !== print) return undefined;
    return asker.id;
  }

  /** Lets a question outlive the work that has succeeded without its answer. Never rejects. */
  async leaveOpen(id: string): Promise<void> {
    const { log } = this.#session;
    try {
      const { closed } = await detach(this.#reader.notes, id);
      if (!closed) log.warn({ question: id }, LEFT_OPEN);
    } catch (err) {
      log.warn({ err, question: id }, LEFT_OPEN);
    }
  }

  /** Withdraws a question whose work has ended, unless other work needs it. Never rejects. */
  async abandon(id: string, { nonce }: Dependent, how: string): Promise<void> {
    try {
      await removeDependent(this.#reader.notes, id, (one) => one.nonce === nonce, how);
    } catch (err) {
      this.#session.log.warn(
        { err, question: id },
        "a question stays open after its work has ended",
      );
    }
  }

  async #needsOwnId(plain: string, own: string, tenant: string): Promise<boolean> {
    if (tenant === DEFAULT_TENANT) return false;
    const { notes } = this.#reader;
    await Promise.all([notes.refreshOne(own), notes.refreshOne(plain)]);
    if (notes.versionsOf(own).length > 0) return true;
    const [first] = notes.versionsOf(plain);
    return (
      first !== undefined && areStrangers(tenantOf(await this.#reader.ofProgram(first)), tenant)
    );
  }

  /** Waits for a question's answer, and keeps waiting through broker outages. */
  async wait<A>(
    work: Work,
    id: string,
    { schema, signal: given, onWait }: AskOptions<A>,
    terms: Pick<PersonWait, "hasOwnSignal">,
  ): Promise<QuestionAnswer<A>> {
    const signal = AbortSignal.any([this.#session.ended, ...(given ? [given] : [])]);
    const effects = work.request?.effectKeys ?? [];
    const wait: PersonWait = {
      question: id,
      end: this.#endOf(id),
      ...terms,
      effects,
      isKept: false,
    };
    const read = this.#readerOf(askerOf(work), id, wait);
    // A replay finds its answer at once, and must not count as a wait.
    const known = await raceSignal(read(), signal).catch(unlessOutage);
    const answer = known && isClosed(known) && (await this.#take(work, known, schema));
    if (!answer) onWait?.(id);
    return answer || awaitPerson(work, wait, () => this.#watch(work, id, read, schema, signal));
  }

  #endOf(id: string): WaitEnd {
    return (signal) => this.wait(NO_WORK, id, { signal }, { hasOwnSignal: true });
  }

  /** Returns a function that reads a question, and keeps its record until the running work ends. */
  #readerOf(asker: Asker | undefined, id: string, wait: PersonWait): () => Promise<Sources> {
    const { notes } = this.#reader;
    const failed = (err: unknown): void =>
      this.#session.log.debug({ err, question: id }, "a question's readers stay as they are");
    let isTried = false;
    return async () => {
      const sources = await this.#settled(id);
      if (!sources.note?.asked || isTried) return sources;
      if (!asker) {
        if (markRead(sources.note)) await notes.update(id, markRead).catch(failed);
        return sources;
      }
      const add = (note: Note) => note.asked && withReader(note, asker.id);
      try {
        if (add(sources.note)) await notes.update(id, add);
        wait.isKept = true;
        asker.execution.workEnd.listen(() => void removeReader(notes, id, asker.id).catch(failed));
      } catch (error) {
        if (isTransient(error)) throw error;
        failed(error); // a user that may only read the inbox can still wait
      }
      isTried = true;
      return sources;
    };
  }

  async #watch<A>(
    work: Work,
    id: string,
    read: () => Promise<Sources>,
    schema: AskOptions<A>["schema"],
    signal: AbortSignal,
  ) {
    let news = Promise.withResolvers<void>();
    let unwatch: (() => void) | undefined;
    try {
      for (; ; news = Promise.withResolvers()) {
        let pauseMs = REREAD_MS;
        const settled = await raceSignal(read(), signal).catch(unlessOutage);
        if (settled && isClosed(settled)) {
          const answer = await this.#take(work, settled, schema);
          if (answer) return answer;
        } else if (settled) {
          const leftMs = (expiryOf(settled)?.at ?? Infinity) - Date.now();
          pauseMs = Math.min(pauseMs, Math.abs(leftMs) + 1);
        }
        unwatch ??= await this.#reader.notes.watch(id, () => news.resolve()).catch(unlessOutage);
        await raceSignal(settledWithin(news.promise, pauseMs), signal);
      }
    } finally {
      news.resolve();
      unwatch?.();
    }
  }

  /** Reads a question, and stores a due expiry before trusting it, because a process with a slow clock could still answer. */
  async #settled(id: string): Promise<Sources> {
    const sources = await this.#reader.find(id);
    if (await this.#expiry.apply(sources)) return this.#reader.find(id);
    if (sources.run || sources.note!.closed) return sources;
    if (!closedOf(sources)) return sources;
    const note = await this.#reader.notes.update(id, (now) => ({
      closed: closedOf({ ...sources, note: now }),
    }));
    return { ...sources, note };
  }

  /** Parses a closed question's answer. Returns undefined, and reopens the question, if a check beyond JSON Schema refuses the answer. */
  async #take<A>(
    work: Work,
    sources: Sources,
    schema: z.ZodType<A> | undefined,
  ): Promise<QuestionAnswer<A> | undefined> {
    const { id, schema: described } = viewOf(sources);
    const { state, answer, by, at } = closedOf(sources)!;
    const details = { question: id };
    // A stalled execution of other code may have replaced it. The next execution asks again.
    if (isReplacedByOwnTask(askerOf(work), sources))
      throw new MeshError("CONFLICT", `Another execution has changed question ${id}.`, {
        retryable: true,
        details: { ...details, retryAfterMs: 0 },
      });
    if (state === "withdrawn") throw canceledError(`Question ${id} was withdrawn.`, { details });
    const expired = state === "expired";
    work.noteProgress(at);
    const parsed = await (schema ?? z.unknown()).safeParseAsync(fromJson(described, answer));
    if (parsed.success && answer !== undefined)
      return { id, answer: parsed.data as A, by, at, expired };
    if (expired)
      throw new MeshError("TIMEOUT", `Question ${id} has expired without an answer.`, { details });
    const problem = z.prettifyError(parsed.error!).slice(0, 1_000);
    if (sources.run)
      throw new MeshError(
        "INVALID_OUTPUT",
        `The answer to question ${id} does not match: ${problem}`,
      );
    await this.#reader.notes
      .update(id, ({ closed }) => (closed?.at === at ? { closed: undefined, problem } : undefined))
      .catch(unlessOutage);
    return undefined;
  }
}

/** A task whose key is used again has its predecessor's id, but must not get that one's answers. */
function unlessLeftOver(work: Work, note: Note): Note {
  const { task, askedAt } = note.asked!;
  const scope = askerOf(work)?.scope;
  const isLeftOver = scope && scope.id === task && work.task?.isOfEarlierTask(askedAt);
  return isLeftOver ? { ...note, abandoned: "The task that asked it has expired." } : note;
}

/** The change that lets a full shard drop an answer. */
function markRead(note: Note): Partial<Note> | undefined {
  return isUnread(note) ? { readers: [] } : undefined;
}

function isClosed({ run, note }: Sources): boolean {
  return (run ?? note!).closed !== undefined;
}

function isReplacedByOwnTask(asker: Asker | undefined, { note }: Sources): boolean {
  return asker !== undefined && note?.abandoned === REPLACED && note.asked!.task === asker.id;
}

function unlessOutage(error: unknown): undefined {
  if (!isTransient(error)) throw error;
}

/** True for two different named tenants. Code without a tenant may share a question's key with any tenant. */
function areStrangers(first: string | undefined, second: string): boolean {
  return first !== undefined && first !== second && ![first, second].includes(DEFAULT_TENANT);
}
