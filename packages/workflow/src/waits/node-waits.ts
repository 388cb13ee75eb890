import { MeshError, currentWork, quote, toMs, type Duration } from "@plexus/core";
import type { z } from "zod";
import type { NodeContext, QuestionOptions, WaitOptions } from "../model/context.ts";
import type { Offer, Wait } from "../model/run.ts";
import type { Answers, Taken, Waiting } from "./answers.ts";
import type { Races } from "./races.ts";
import { Suspensions } from "./suspension.ts";
import { takeAnswer, takes, type Take } from "./wait-answer.ts";

export type Condition = () => boolean | Promise<boolean>;

export interface PollOptions extends WaitOptions {
  readonly every?: Duration;
  readonly timeout?: Duration | undefined;
}

export interface EventOptions<Value> extends WaitOptions {
  readonly when?: (value: Value) => boolean;
  readonly timeout?: Duration;
}

type Attempt = Pick<NodeContext, "node" | "log"> & { readonly races: Races };

interface WaitServices {
  now(): number;
  /** Copies a value, in its recorded form, so that the node may keep and mutate it. */
  copy(value: unknown): unknown;
  /** Stores the answer to a named question among the effects. */
  keepAnswer(record: { readonly name: string; readonly value: Offer }): void;
}

/** The four waits of one attempt. Each returns its recorded answer, or throws to suspend the node. */
export class NodeWaits {
  /** Set once a wait has thrown. */
  suspension: Suspensions | undefined;
  readonly #attempt: Attempt;
  readonly #answers: Answers;
  readonly #around: WaitServices;

  constructor(attempt: Attempt, answers: Answers, around: WaitServices) {
    this.#attempt = attempt;
    this.#answers = answers;
    this.#around = around;
  }

  interrupt<Answer>(
    question: unknown,
    schema: z.ZodType<Answer> | undefined,
    options: QuestionOptions,
  ): Answer | undefined {
    const { name, timeout } = options;
    const waiting = this.#answers.findQuestion(question, options);
    const waitFor = (problem?: string): Wait => ({
      kind: "interrupt",
      op: 0,
      ...(name !== undefined && {
        name: waiting.offer?.asked?.name ?? this.#answers.freeName(name),
      }),
      value: question,
      ...(problem !== undefined && { problem }),
      ...takes(schema),
      ...(options.for === "caller" && { forCaller: true }),
      ...this.#until(waiting.offer, timeout),
    });
    return this.#await(waiting, waitFor, takeAnswer(schema));
  }

  sleep(duration: Duration, key: WaitOptions["key"]): void {
    const until = this.#around.now() + toMs(duration);
    this.#await(
      this.#answers.find("sleep", { key, ms: toMs(duration) }),
      () => ({ kind: "time", op: 0, until }),
      () => ({ answer: null }),
    );
    currentWork().request?.slept(toMs(duration));
  }

  waitFor<Value>(name: string, options: EventOptions<Value>): Value | undefined {
    const { when = () => true, timeout, key } = options;
    const fits = (come: unknown): boolean =>
      !("value" in (come as object)) || when((come as { value: Value }).value);
    const waiting = this.#answers.find(`event ${name}`, { fits, key });
    const taken = this.#await<{ value?: Value }>(
      waiting,
      () => ({ kind: "event", op: 0, name, ...this.#until(waiting.offer, timeout) }),
      (offer) => {
        if (!fits(offer)) return { refused: undefined };
        return { answer: "value" in offer ? { value: offer.value as Value } : {} };
      },
    );
    return taken.value;
  }

  /** Resolves with whether the condition holds, or suspends the node until its next poll. */
  async holds(condition: Condition, options: PollOptions): Promise<boolean> {
    const { every = "1s", timeout, key } = options;
    const waiting = this.#answers.find("until", { key });
    const { offer } = waiting;
    if (waiting.known !== undefined) return !waiting.known.late;
    const known = offer !== undefined && "deadline" in offer ? offer.deadline : undefined;
    const deadline =
      timeout === undefined ? Infinity : (known ?? this.#around.now() + toMs(timeout));
    if (this.suspension === undefined) {
      const holds = await condition();
      if (holds || this.#around.now() >= deadline) {
        this.#answers.take(waiting, { answer: null, late: !holds });
        return holds;
      }
    }
    const until = Math.min(this.#around.now() + toMs(every), deadline);
    return this.#suspend(waiting, () => ({
      kind: "time",
      op: 0,
      until,
      ...(deadline < Infinity && { deadline }),
    }));
  }

  /** Returns the wait that has suspended the node, as it is stored. Throws `INVALID_CONTRACT` if the node cannot wait for it. */
  complete({ waiting, wait }: Suspensions["first"]): Taken & { readonly wait: Wait } {
    const answers = this.#answers;
    if (!answers.isPositional) this.#attempt.races.assertNone(this.#attempt.node);
    if (answers.hasChangedForm(waiting)) this.#changedForm(wait);
    return { wait: answers.complete(waiting, wait, this.#attempt.node), ...answers.taken };
  }

  /** A question or a sleep can begin anew under its key, but an event that another wait has received does not come again. */
  #changedForm(wait: Wait): void {
    const cause =
      "A deploy has added or removed its key, or the node has such waits both with and without one.";
    if (wait.kind !== "event") return this.#attempt.log.warn({}, `A wait begins anew. ${cause}`);
    const text = `Node ${this.#attempt.node} has received the event ${quote(wait.name)}, and it is unknown for which wait. ${cause} Let the run end with its earlier code.`;
    throw new MeshError("INVALID_CONTRACT", text, { retryable: false });
  }

  /** Returns the deadline of a wait. A wait that resumes after rejecting an answer or event keeps its original deadline. */
  #until(offer: Offer | undefined, timeout: Duration | undefined): { readonly until?: number } {
    if (offer !== undefined && "until" in offer) return { until: offer.until };
    return timeout === undefined ? {} : { until: this.#around.now() + toMs(timeout) };
  }

  /** Returns a wait's answer from an earlier attempt, or the value that just arrived if `take` accepts it. Otherwise suspends the node. */
  #await<Answer>(
    waiting: Waiting,
    waitFor: (problem?: string) => Wait,
    take: Take<Answer>,
  ): Answer {
    const { known, offer } = waiting;
    if (known) return (known.late ? undefined : this.#around.copy(known.answer)) as Answer;
    if (offer === undefined) return this.#suspend(waiting, waitFor);
    const taken = take(offer);
    if ("refused" in taken) return this.#suspend(waiting, () => waitFor(taken.refused));
    if (offer.asked === undefined) {
      const late = taken.answer === undefined && "timedOut" in offer;
      this.#answers.take(waiting, { answer: this.#around.copy(taken.answer), late });
      return this.#around.copy(taken.answer) as Answer;
    }
    this.#answers.take(waiting);
    const record = this.#answers.recordOf(offer);
    // Store the answer to a named question as an effect now, so that it is recorded before this attempt ends.
    if (record) this.#around.keepAnswer(record);
    return taken.answer;
  }

  #suspend(waiting: Waiting, waitFor: () => Wait): never {
    this.suspension ??= new Suspensions(this.#attempt.node, { waiting, wait: waitFor() });
    this.#attempt.races.waits(waiting);
    throw this.suspension.add(this.#answers.effects.enclosing());
  }
}
