import { MeshError, approvalIn, isMeshError, toJson, toMs, type Duration } from "@plexus/core";
import type { GraphMesh } from "@plexus/workflow/questions";
import { problemOf } from "../../base/json-schema-problem.ts";
import type { Session } from "../../session.ts";
import { Asking } from "./asking.ts";
import { checkName, checkPeople, checkSize, assertOpen, invalid, notTaken } from "./checks.ts";
import { close, type Ending } from "./closing.ts";
import { Expiry } from "./expiry.ts";
import type { Note } from "./notes.ts";
import type {
  AnswerOptions,
  Question,
  QuestionFilter,
  QuestionList,
  QuestionRule,
} from "./question.ts";
import { QuestionReader, type Show } from "./reader.ts";
import { viewOf, type Sources } from "./view.ts";

/** Implements the actions of `mesh.questions`, which `api/questions.ts` documents. */
export class QuestionInbox {
  readonly reader: QuestionReader;
  readonly expiry: Expiry;
  readonly asking: Asking;
  readonly #session: Session;

  constructor(session: Session, mesh: GraphMesh) {
    this.#session = session;
    this.reader = new QuestionReader(session, mesh);
    this.expiry = new Expiry(session, this.reader);
    this.asking = new Asking(session, this.reader, this.expiry);
  }

  async list(filter: QuestionFilter, show: Show): Promise<QuestionList> {
    const list = await this.reader.list(filter, show);
    const denied = list.unread && list.questions.length === 0 && (await this.#denial());
    return denied ? { ...list, denied: true } : list;
  }

  async get(id: string, show: Show, signal?: AbortSignal): Promise<Question> {
    return (await show([await this.#find(id, signal)]))[0]!;
  }

  answer(id: string, answer: unknown, options: AnswerOptions): Promise<Question> {
    if (answer === undefined) throw invalid("The answer is missing.");
    return this.#close("answer", id, options, { state: "answered", answer });
  }

  withdraw(id: string, options: AnswerOptions): Promise<Question> {
    return this.#close("withdraw", id, { ...options, force: true }, { state: "withdrawn" });
  }

  claim(id: string, duration: Duration, options: AnswerOptions): Promise<Question> {
    const claim = { by: this.#person(options), until: Date.now() + toMs(duration) };
    return this.#change("claim", id, options, () => ({ claim }));
  }

  release(id: string, options: AnswerOptions): Promise<Question> {
    return this.#change("release", id, options, () => ({ claim: undefined }));
  }

  delegate(id: string, to: string | readonly string[], options: AnswerOptions): Promise<Question> {
    const change = { to: checkPeople(to), delegatedBy: this.#person(options), claim: undefined };
    return this.#change("delegate", id, options, () => change);
  }

  remind(id: string): Promise<Question> {
    return this.#change("remind", id, { force: true }, ({ reminders = 0 }) => ({
      reminders: reminders + 1,
    }));
  }

  async expire(
    id: string,
    after: Duration,
    otherwise: unknown,
    options: AnswerOptions,
  ): Promise<Question> {
    const ms = toMs(after);
    if (ms === 0)
      return this.#close("expire", id, options, { state: "expired", answer: otherwise });
    checkSize("An answer", [otherwise]);
    return this.#change("expire", id, options, (_, { schema }) => {
      const problem = otherwise !== undefined && problemOf(schema, otherwise);
      if (problem) throw notTaken(problem);
      return { expiry: { at: Date.now() + ms, otherwise } };
    });
  }

  async rules(): Promise<QuestionRule[]> {
    await this.reader.notes.refresh();
    return structuredClone([...this.reader.notes.rules]);
  }

  async setRule({ from: given, remind, expires, otherwise, ...rest }: QuestionRule): Promise<void> {
    const from = checkName("from", given);
    const [unknown] = Object.keys(rest);
    if (unknown)
      throw invalid(`A rule has from, remind, expires and otherwise, and no ${unknown}.`);
    if (expires === undefined && (remind === undefined || otherwise !== undefined)) {
      throw invalid("A rule needs remind or expires, and otherwise needs expires.");
    }
    if (remind !== undefined && toMs(remind) < 1_000) throw invalid("remind is at least 1s.");
    if (expires !== undefined && toMs(expires) === 0) throw invalid("expires is more than 0.");
    const rule = { from, remind, expires, otherwise: toJson(otherwise) };
    checkSize("A rule", rule);
    await this.reader.notes.setRule(from, rule);
    const details = { remind, expires, approved: approvalIn(otherwise) };
    this.#session.audit?.record({ action: "question.rule.set", target: from, details });
  }

  async removeRule(from: string): Promise<boolean> {
    if (!(await this.rules()).some((one) => one.from === from)) return false;
    await this.reader.notes.setRule(from, undefined);
    this.#session.audit?.record({ action: "question.rule.remove", target: from });
    return true;
  }

  async #close(
    action: string,
    id: string,
    options: AnswerOptions,
    ending: Ending,
  ): Promise<Question> {
    const { force, signal } = options;
    const by = this.#person(options);
    const via = options.via === undefined ? undefined : checkName("via", options.via);
    const conditions = { person: force ? undefined : by, signal };
    const closed = await close(
      this.reader,
      await this.#current(id, signal),
      { ...ending, by, via },
      conditions,
    );
    // Leave the person's name out of the audit trail, which is kept forever.
    const details = { approved: approvalIn(ending.answer), force };
    this.#session.audit?.record({ action: `question.${action}`, target: id, details });
    return closed;
  }

  async #change(
    action: string,
    id: string,
    options: AnswerOptions,
    change: (note: Note, question: Question) => Partial<Note>,
  ): Promise<Question> {
    const person = options.force ? undefined : this.#person(options);
    const sources = await this.#current(id, options.signal);
    const record = sources.run && (await this.reader.runs.recordOf(sources.run));
    const note = await this.reader.notes.update(id, (now) => {
      const question = viewOf({ ...sources, note: now });
      assertOpen(question, person);
      return { ...change(now, question), ...(record && { record }) };
    });
    this.#session.audit?.record({ action: `question.${action}`, target: id });
    return viewOf({ ...sources, note });
  }

  /** Reads a question and applies a due expiry first, so that a late answer is refused even if no sweep has run yet. */
  async #current(id: string, signal: AbortSignal | undefined): Promise<Sources> {
    const found = await this.#find(id, signal);
    const sources = { ...found, note: found.note && (await this.expiry.checkTasks(found.note)) };
    signal?.throwIfAborted();
    return (await this.expiry.apply(sources)) ? this.reader.find(id) : sources;
  }

  #find(id: string, signal: AbortSignal | undefined): Promise<Sources> {
    return this.reader.find(id, signal).catch(async (error: unknown) => {
      throw (isMeshError(error, "NO_QUESTION") && (await this.#denial())) || error;
    });
  }

  /** Returns an `UNAUTHORIZED` error if this process may read no questions at all, whether of programs, graphs or assistants. */
  async #denial(): Promise<MeshError | undefined> {
    const { notes, askers, hasNotes } = this.reader;
    const refusal: unknown = hasNotes
      ? await notes.refresh().catch((error: unknown) => error)
      : new MeshError(
          "UNAUTHORIZED",
          'This role may read no questions. It needs operates: ["questions"], or a graph in runs.',
        );
    if (!isMeshError(refusal, "UNAUTHORIZED")) return undefined;
    for (const asker of await askers.all().catch(() => [])) {
      const unread = new Set<string>();
      await this.reader.threadsOf(asker, unread, { only: "any" });
      if (unread.size === 0) return undefined;
    }
    return refusal;
  }

  #person({ by }: AnswerOptions): string {
    return checkName("by", by ?? this.#session.trust?.principal.name ?? this.#session.name);
  }
}
