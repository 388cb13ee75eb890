import {
  allowUnhandled,
  approvalSchema,
  currentWork,
  fingerprint,
  isMeshError,
  onAbort,
  raceSignal,
  type ApprovalAnswer,
  type ApprovalRequest,
  type Duration,
  type Work,
  type PersonWait,
} from "@plexus/core";
import type { GraphMesh } from "@plexus/workflow/questions";
import { MAX_BYTES } from "../durable/questions/checks.ts";
import type { Dependent } from "../durable/questions/notes.ts";
import type { QuestionInbox } from "../durable/questions/inbox.ts";
import type {
  AnswerOptions,
  AskOptions,
  Question,
  QuestionAnswer,
  QuestionFilter,
  QuestionList,
  QuestionRule,
} from "../durable/questions/question.ts";
import type { Show } from "../durable/questions/reader.ts";
import { askerOf } from "../runtime/executor/person-waits.ts";
import { newId } from "../runtime/runtime.ts";
import type { Session } from "../session.ts";
import { checkApproverRight } from "../trust/roles/declared-rights.ts";
import { ledgerOf } from "../runtime/handler-context.ts";

type Abortable = Pick<AskOptions, "signal">;
type Terms = Pick<PersonWait, "hasOwnSignal">;

const ASK = "ask a person";
const TOO_LONG = {
  approved: false,
  unasked: true,
  reason: `It needs a person's approval, and a request for that may have ${MAX_BYTES} bytes. Shorten the input, or split it into several calls.`,
};
const NOT_AWAITED =
  "work has failed before its questions.ask(), which now never settles. Await it, or use " +
  "questions.post() and questions.wait() for a question that must outlive its work";

/**
 * The inbox of workflow interrupts, tool approvals and questions from programs. Methods reject with `NO_QUESTION` for an unknown id.
 * Methods that change a question reject with `CONFLICT` if it is closed, claimed by another person or addressed to other people.
 */
export class MeshQuestions {
  readonly #session: Session;
  readonly #mesh: GraphMesh;
  #inbox: QuestionInbox | undefined;

  /** Use `mesh.questions`. */
  constructor(session: Session, mesh: object) {
    this.#session = session;
    this.#mesh = mesh as GraphMesh;
  }

  /** Asks a person and waits for the answer. Rejects with `TIMEOUT` if the question expires, or `CANCELED` if it is withdrawn. */
  ask<A = unknown>(question: unknown, options: AskOptions<A> = {}): Promise<QuestionAnswer<A>> {
    const work = currentWork();
    const ask = () => this.#ask(work, question, options, termsOf(work, options));
    return logged(work, ASK, question, options, ask);
  }

  async #ask<A>(work: Work, question: unknown, options: AskOptions<A>, terms: Terms) {
    options.signal?.throwIfAborted();
    const asker = askerOf(work);
    asker?.execution.signal.throwIfAborted();
    const task = asker?.scope && work.task?.isHeld ? work.task : undefined;
    const dependent = asker && {
      work: asker.id,
      run: asker.run,
      agent: task && work.request?.agent,
      attempt: task && work.execution?.attempt,
      nonce: newId(),
    };
    const isFoundAgain =
      options.key !== undefined || (asker?.scope && work.task?.once) !== undefined;
    let isIgnored = false;
    asker?.execution.workEnd.listen((how) => {
      isIgnored = how === "has ended" && !asker.execution.signal.aborted;
    });
    const { id } = await this.#post(work, question, { ...options, signal: undefined }, dependent);
    await task?.addCancelLink(`question-${id}`);
    const abandon = (how: string) => this.#inbox!.asking.abandon(id, dependent!, how);
    const unlisten = asker?.execution.workEnd.listen((how) => {
      void (how === "has succeeded" ? this.#inbox!.asking.leaveOpen(id) : abandon(how));
    });
    try {
      const answer = await this.#wait(work, id, options, terms);
      unlisten?.();
      return answer;
    } catch (error) {
      // The work has failed without awaiting this call, so a rejection could end the process.
      if (isIgnored) {
        this.#session.log.warn({ question: id }, NOT_AWAITED);
        return new Promise<never>(() => {});
      }
      const hasOutlived = asker?.execution.workEnd.how === "has succeeded";
      if (hasOutlived && error instanceof Error) allowUnhandled(error);
      if (!hasOutlived && asker?.execution.signal.aborted) {
        if (!isFoundAgain) await abandon("was canceled or interrupted");
      } else if (options.key === undefined && options.signal?.aborted)
        await this.withdraw(id).catch(() => undefined);
      throw error;
    }
  }

  /** Posts a question without waiting for the answer. Resolves when the broker has stored the question. */
  post(question: unknown, options: AskOptions = {}): Promise<Question> {
    const work = currentWork();
    return logged(work, "post a question", question, options, () =>
      this.#post(work, question, options),
    );
  }

  #post(
    work: Work,
    question: unknown,
    options: AskOptions,
    dependent?: Dependent,
  ): Promise<Question> {
    const post = (keyed: AskOptions) => {
      const posted = this.#use(options, ({ asking }) =>
        asking.post(work, question, keyed, dependent),
      );
      return ledgerOf(work)?.shards.during(posted) ?? posted;
    };
    const once = work.task?.once;
    if (options.key !== undefined) return post(options);
    if (once === undefined) {
      work.execution?.noteUnrecorded();
      return post(options);
    }
    // The content is part of the target, so that an answer never counts for a question with other words.
    const target = fingerprint([question, options.to]);
    const send = (key: string) => post({ ...options, key });
    const cure = "Give the question a key: { key: `${context.id}:name:${item.id}` }.";
    return once(work, {
      name: "ask",
      target,
      value: null,
      id: undefined,
      cure,
      personal: true,
      send,
    });
  }

  /** Waits for the answer to a posted question, as {@link ask} does. Any process may wait. */
  wait<A = unknown>(
    id: string,
    options: Pick<AskOptions<A>, "schema" | "signal"> = {},
  ): Promise<QuestionAnswer<A>> {
    const work = currentWork();
    return this.#wait(work, id, options, termsOf(work, options));
  }

  #wait<A>(
    work: Work,
    id: string,
    options: AskOptions<A>,
    terms: Terms,
  ): Promise<QuestionAnswer<A>> {
    const execution = askerOf(work)?.execution;
    const interrupted = new AbortController();
    // A turn aborts its signal after its end too, and a wait may outlive that end.
    const unlisten = onAbort(execution?.signal, () => {
      if (!execution!.workEnd.hasFinished) interrupted.abort(execution!.signal.reason);
    });
    const signal = AbortSignal.any([interrupted.signal, options.signal ?? interrupted.signal]);
    const answer = this.#use(options, ({ asking }) =>
      asking.wait(work, id, { ...options, signal }, terms),
    );
    return answer.finally(unlisten).catch((error: unknown) => {
      // The interrupted work may not have awaited this call yet.
      if (interrupted.signal.aborted && error instanceof Error) allowUnhandled(error);
      throw error;
    });
  }

  /**
   * Returns an `onApproval` callback for tool loops outside workflows. It waits until a person
   * decides. It denies the tool call after `expires`, if that is given, and at once if the input
   * is too long for a question.
   */
  approver(
    options: Pick<AskOptions, "to" | "from" | "tenant" | "expires"> = {},
  ): (request: ApprovalRequest & Abortable & { readonly key: string }) => Promise<ApprovalAnswer> {
    checkApproverRight(this.#session);
    const otherwise = { approved: false, reason: "No answer came in time." };
    const expiry = options.expires !== undefined && { otherwise };
    const asking = { ...options, ...expiry, schema: approvalSchema };
    return async ({ key, signal, ...request }) => {
      const work = currentWork();
      const keyed = { ...asking, key: `${key} ${fingerprint(request)}`, signal };
      // A tool loop calls this in an effect that has this key, and always passes a signal.
      const isWholeEffect = work.request?.effectKeys[0] === key;
      const terms = isWholeEffect ? { hasOwnSignal: false } : termsOf(work, keyed);
      try {
        const ask = () => this.#ask(work, request, keyed, terms);
        return (await logged(work, ASK, request, keyed, ask)).answer;
      } catch (err) {
        if (!isMeshError(err, "MESSAGE_TOO_LARGE")) throw err;
        // A person who saw only a part of the input would approve something other than what runs.
        this.#session.log.warn({ err, tool: request.tool }, "a call is too long for an approval");
        return TOO_LONG;
      }
    };
  }

  list(filter: QuestionFilter = {}): Promise<QuestionList> {
    return this.#use(filter, (inbox) => inbox.list(filter, this.#show(filter)));
  }

  get(id: string, options: Abortable = {}): Promise<Question> {
    return this.#use(options, (inbox) => inbox.get(id, this.#show(options), options.signal));
  }

  /** Answers a question. Resolves only if this answer is the recorded one. Rejects with `INVALID_INPUT` if it fails the schema. */
  answer(id: string, answer: unknown, options: AnswerOptions = {}): Promise<Question> {
    return this.#use(options, (inbox) => inbox.answer(id, answer, options));
  }

  /** Claims a question, so that other people cannot answer it. The claim lasts `for` 15 minutes by default. */
  claim(
    id: string,
    options: AnswerOptions & { readonly for?: Duration | undefined } = {},
  ): Promise<Question> {
    return this.#use(options, (inbox) => inbox.claim(id, options.for ?? "15m", options));
  }

  /** Ends a claim. */
  release(id: string, options: AnswerOptions = {}): Promise<Question> {
    return this.#use(options, (inbox) => inbox.release(id, options));
  }

  /** Reassigns a question to other people. An empty list opens the question to everyone. */
  delegate(
    id: string,
    to: string | readonly string[],
    options: AnswerOptions = {},
  ): Promise<Question> {
    return this.#use(options, (inbox) => inbox.delegate(id, to, options));
  }

  /** Makes the gateway's webhooks announce a question again. */
  remind(id: string, options: Abortable = {}): Promise<Question> {
    return this.#use(options, (inbox) => inbox.remind(id));
  }

  /** Expires a question, now or `after` a delay, with the answer `otherwise`. Without `otherwise`, the workflow run is canceled. */
  expire(
    id: string,
    options: AnswerOptions & {
      readonly after?: Duration | undefined;
      readonly otherwise?: unknown;
    } = {},
  ): Promise<Question> {
    return this.#use(options, (inbox) =>
      inbox.expire(id, options.after ?? 0, options.otherwise, options),
    );
  }

  /** Withdraws a question whose answer is no longer needed. If a workflow asked the question, its run is canceled. */
  withdraw(id: string, options: AnswerOptions = {}): Promise<Question> {
    return this.#use(options, (inbox) => inbox.withdraw(id, options));
  }

  rules(options: Abortable = {}): Promise<QuestionRule[]> {
    return this.#use(options, (inbox) => inbox.rules());
  }

  /**
   * Stores a reminder and expiry rule, replacing any rule with the same `from`. The rule also applies to questions that are already open.
   */
  setRule(rule: QuestionRule, options: Abortable = {}): Promise<void> {
    return this.#use(options, (inbox) => inbox.setRule(rule));
  }

  /** Removes a rule. Resolves with false if the rule did not exist. */
  removeRule(from: string, options: Abortable = {}): Promise<boolean> {
    return this.#use(options, (inbox) => inbox.removeRule(from));
  }

  /** Expires the overdue questions, and resolves with their number. Gateways call this method every few seconds. */
  sweep(options: Abortable = {}): Promise<number> {
    return this.#use(options, ({ expiry }) => expiry.sweep(options.signal));
  }

  #show({ brief }: QuestionFilter): Show {
    return async (stored) =>
      (await import("./shown-questions.ts")).showQuestions(this.#session, stored, brief);
  }

  async #use<T>({ signal }: Abortable, work: (inbox: QuestionInbox) => Promise<T>): Promise<T> {
    const loaded = await import("../durable/questions/inbox.ts");
    signal?.throwIfAborted();
    this.#session.requireOpen();
    return raceSignal(
      work((this.#inbox ??= new loaded.QuestionInbox(this.#session, this.#mesh))),
      signal,
    );
  }
}

function termsOf(work: Work, { signal }: Abortable): Terms {
  const hasOwnSignal = signal !== undefined && signal !== askerOf(work)?.execution.signal;
  return { hasOwnSignal };
}

/** Lets a listener log a question and its answer, unless they are about a person. */
function logged<T>(
  work: Work,
  name: string,
  value: unknown,
  options: AskOptions,
  start: () => Promise<T>,
) {
  const personal = (options.about ?? work.task?.about) !== undefined;
  const send = { name, target: String(options.to ?? ""), value, personal, secret: personal };
  return work.task?.logged(send, start) ?? start();
}
