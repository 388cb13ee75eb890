import {
  DEFAULT_TENANT,
  Effects,
  type MeshError,
  type NewEffect,
  asRecorded,
  decodePayload,
  encodeEffectResult,
  encodePayload,
  fingerprint,
  fromWireError,
  quote,
  readKey,
  type EffectKey,
  type EffectOptions,
} from "@plexus/core";
import { tenantOfTask } from "../durable/tasks/tenant.ts";
import { EmittingScope } from "../messaging/calls/emitting-scope.ts";
import type { HandledEvent } from "../messaging/calls/listener-context.ts";
import { newId, type Runtime } from "../runtime/runtime.ts";
import type { Once, Send } from "../runtime/sends/follow-up.ts";
import { loggedTarget, type LoggedSend } from "../runtime/sends/send-log.ts";
import { effectAction, effectName, effectsOf, jsonIn, sendsOf, type Action } from "./actions.ts";
import type { PastTask } from "./past-tasks.ts";

/** The effects that run again, although they may have a record. */
export interface Rerun {
  includes(name: string): boolean;
  /** Runs one of them. @param id is unique within the task */
  run(
    effect: { readonly name: string; readonly id: string },
    run: () => Promise<unknown>,
  ): Promise<unknown>;
}

export const STRING_FORM = `the handler uses the string form of effect. Give it a key, as in effect(["ask"], …)`;

/** The context of a replayed handler. It answers from a task's records, and sends nothing. */
export class ReplayScope extends EmittingScope {
  readonly actions: Action[] = [];
  /** Resolves with the reason if the handler cannot continue. */
  readonly stopped = Promise.withResolvers<string>();
  readonly event: HandledEvent;
  readonly #task: PastTask;
  readonly #rerun: Rerun;
  readonly #effects: Effects;
  /** The logged sends that the handler has not repeated yet. */
  readonly #unsent: LoggedSend[];

  constructor({ log, emitted }: Runtime, task: PastTask, rerun: Rerun) {
    const { sender = "", principal, trace } = task.events[0]?.envelope ?? {};
    // The event's lineage is left out, because its budgets are spent and its deadline is over.
    super(
      { id: task.id, sender, principal, trace, lineage: undefined, depth: 0 },
      Infinity,
      log,
      emitted,
    );
    this.event = task.event;
    this.once = (send) => this.logged(send);
    this.#task = task;
    this.#rerun = rerun;
    this.#unsent = sendsOf(task);
    this.#effects = new Effects({
      earlier: () => effectsOf(task).filter((one) => !rerun.includes(effectName(one))),
      copy: asRecorded,
      stringForm: () => ({ effect: () => this.stop(STRING_FORM) }),
    });
  }

  override get tenant(): string | undefined {
    const envelope = this.#task.events[0]?.envelope;
    return envelope && tenantOfTask(envelope, DEFAULT_TENANT);
  }

  override get attempt(): number {
    return this.#task.attempt;
  }

  override get broken(): MeshError | undefined {
    return this.#effects.broken;
  }

  override followUps(): Once | undefined {
    return this.once;
  }

  /** Ends the replay of the event. The promise never settles, so that no `catch` can go on. */
  stop(why: string): Promise<never> {
    this.stopped.resolve(why);
    return new Promise(() => {});
  }

  override effect<T>(
    key: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T> {
    if (typeof key === "string") return this.stop(STRING_FORM);
    const { name, input } = readKey(key);
    const runsAgain = this.#rerun.includes(name);
    if (!runsAgain && this.effectKey === undefined) this.actions.push(effectAction(name, input));
    const carryOut = async (effect: NewEffect) => {
      if (!runsAgain || this.ended)
        return this.stop(`it would run ${quote(name)}, which has no record`);
      // A service that knows the task's own idempotency key would repeat its old answer.
      const start = () => effect.run(`replay-${newId()}:${effect.id}`);
      const result = await this.#rerun.run({ name, id: effect.id }, start);
      effect.finished?.();
      return encodeEffectResult(name, result, asRecorded);
    };
    return this.#effects.effect(key, this.asEffect(run), carryOut, options);
  }

  /** Answers a send as it was answered then: by the same target if there is one, or else in order. */
  override async logged<T>(send: Send): Promise<T> {
    const { name } = send;
    if (this.effectKey !== undefined) return this.stop(`it would ${name} inside an effect`);
    if (name.startsWith("append ")) return this.stop("the events of an append are not recorded");
    const key = loggedTarget(send);
    const named = this.#unsent.filter((one) => one.name === name);
    const same = named.filter((one) => one.target === key);
    const encoded = encodePayload(send.value);
    const equal = same.find(
      ({ value }) => typeof value !== "string" && Buffer.compare(value, encoded) === 0,
    );
    const logged = equal ?? same[0] ?? named[0];
    if (logged) this.#unsent.splice(this.#unsent.indexOf(logged), 1);
    const isHashed = send.secret || typeof logged?.value === "string";
    this.actions.push({
      name,
      key,
      value: isHashed ? { "#hash": fingerprint(send.value) } : jsonIn(encoded),
    });
    if (logged?.error) throw fromWireError(decodePayload(logged.error));
    if (logged?.answer) return (decodePayload(logged.answer) as { answer: T }).answer;
    if (name.startsWith("publish ")) return undefined as T;
    return this.stop(`no answer to ${quote(name)} is recorded`);
  }
}
