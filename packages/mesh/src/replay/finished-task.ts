import {
  DEFAULT_TENANT,
  asRecorded,
  decodePayload,
  encodeEffectResult,
  encodePayload,
  fingerprint,
  fromWireError,
  loopEffectOf,
  quote,
  readCall,
  ON_WAIT,
  currentWork,
  type NewEffect,
  type EffectKey,
  type EffectOptions,
  type RecordOrigin,
  type Once,
  type Send,
} from "@plexus/core";
import { ifReadable } from "../base/expected-errors.ts";
import type { HandledEvent, ListenerContext } from "../messaging/calls/listener-context.ts";
import { newId, type Runtime } from "../runtime/runtime.ts";
import { loggedTarget, type LoggedSend } from "../runtime/sends/send-log.ts";
import { effectAction, effectsOf, jsonIn, sendsOf, type Action } from "./actions.ts";
import { LoopRecords, choosing, type LoopTurn } from "../durable/dead-letters/loop-records.ts";
import { effectName } from "../durable/dead-letters/reruns.ts";
import type { PastTask } from "./past-tasks.ts";
import { Results, resultId } from "./results.ts";
import { tenantOfTask } from "../durable/tasks/placement.ts";
import { DurableContext, type Hosted } from "../messaging/calls/capability-context.ts";
import { Execution } from "../runtime/executor/execution.ts";
import { memoryRecords } from "./memory-records.ts";
import { ReplayedTask } from "./replayed-task.ts";

/** The effects that run again, although they may have a record. */
export interface Rerun {
  readonly names: readonly string[];
  /**
   * Runs one of them. Returns undefined if it cannot end.
   * @param effect has the names that choose it, and an id that is unique within the task
   */
  run(
    effect: { readonly names: readonly string[]; readonly id: string },
    run: () => Promise<unknown>,
  ): Promise<unknown> | undefined;
}

/** The argument of a handler that is replayed on a finished event. */
class ReplayContext extends DurableContext implements ListenerContext {
  readonly event: HandledEvent;
  readonly #task: FinishedTask;

  constructor(task: FinishedTask, runtime: Runtime, hosted: Hosted) {
    super(task.execution.scope, runtime, hosted);
    this.event = task.event;
    this.#task = task;
  }

  override effect<T>(
    key: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T> {
    this.#task.noteEffect(key, options);
    return super.effect(key, run, options);
  }
}

/** The finished task of a replayed listener. It answers from the records, and sends nothing. */
export class FinishedTask extends ReplayedTask {
  readonly isHeld = false;
  readonly about = undefined;
  readonly event: HandledEvent;
  readonly once: Once = (_, send) => this.logged(send);
  readonly execution: Execution;
  readonly context: DurableContext;
  readonly actions: Action[] = [];
  readonly results = new Results();
  /** The names of the shared states that the handler has read. */
  readonly states = new Set<string>();
  /** Resolves with the reason if the handler cannot continue. */
  readonly stopped = Promise.withResolvers<string>();
  readonly #task: PastTask;
  readonly #rerun: Rerun;
  readonly #loops = new Map<string, LoopRecords>();
  /** The logged sends that the handler has not repeated yet. */
  readonly #unsent: LoggedSend[];

  constructor(runtime: Runtime, hosted: Hosted, task: PastTask, rerun: Rerun) {
    super();
    const envelope = task.events[0]?.envelope;
    const { sender = "", principal, trace } = envelope ?? {};
    this.event = task.event;
    this.#task = task;
    this.#rerun = rerun;
    this.#unsent = sendsOf(task);
    const store = memoryRecords({
      earlier: () => effectsOf(task).filter((one) => !this.#runsAgain(effectName(one))),
      carryOut: (...call) => this.#carryOut(...call),
    });
    this.execution = new Execution(
      {
        // The event's lineage is left out, because its budgets are spent and its deadline is over.
        message: { id: task.id, sender, principal, trace, lineage: undefined, depth: 0 },
        agent: undefined,
        tenant: envelope && tenantOfTask(envelope, DEFAULT_TENANT),
        onWait: ON_WAIT.request,
        timing: undefined,
        mayBeLast: true,
        sends: undefined,
        records: () => store,
        task: () => this,
      },
      { attempt: task.attempt },
    );
    this.context = new ReplayContext(this, runtime, hosted);
  }

  followUps(): Once {
    return this.once;
  }

  /** Ends the replay of the event. The promise never settles, so that no `catch` can go on. */
  stop(why: string): Promise<never> {
    this.stopped.resolve(why);
    return new Promise(() => {});
  }

  /** Lists an outermost effect among the handler's actions. */
  noteEffect(key: EffectKey | string, options: EffectOptions | undefined): void {
    const { name, input } = readCall(key, options, undefined);
    if (!this.#runsAgain(name) && !this.#isInEffect) this.actions.push(effectAction(name, input));
  }

  /** Answers a send as it was answered then: by the same target if there is one, or else in order. */
  override async logged<T>(send: Send): Promise<T> {
    const { name } = send;
    if (this.#isInEffect) return this.stop(`it would ${name} inside an effect`);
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
    const cipher = logged?.encrypted ? await send.cipher?.() : undefined;
    const answer = logged?.answer ?? ifReadable(() => cipher?.decrypt(logged!.encrypted));
    if (answer) return (decodePayload(answer) as { answer: T }).answer;
    if (name.startsWith("publish ")) return undefined as T;
    return this.stop(`no answer to ${quote(name)} is recorded`);
  }

  get #isInEffect(): boolean {
    return this.execution.runningKeys.length > 0;
  }

  async #carryOut(effect: NewEffect, key: EffectKey | string, options?: EffectOptions) {
    const { name, input } = readCall(key, options, undefined);
    if (!this.#runsAgain(name) || this.execution.scope.ended)
      return this.stop(`it would run ${quote(name)}, which has no record`);
    const within = currentWork().effect?.parent?.id;
    const result = await this.#runAgain(name, { input, within }, effect);
    effect.finished?.();
    return result;
  }

  #runsAgain(name: string): boolean {
    return choosing(this.#rerun.names, name).length > 0;
  }

  /** In a durable loop, only the model runs again. Its calls get what equal calls got then. */
  async #runAgain(name: string, origin: RecordOrigin, effect: NewEffect): Promise<unknown> {
    const part = loopEffectOf(name);
    if (part?.phase === "news") return this.#loop(part.loop, origin).news(name);
    if (part?.phase === "tool") {
      const answer = this.#loop(part.loop, origin).answer(part);
      this.results.add(name, origin, answer);
      return answer ?? this.stop(`it would run ${quote(name)}, which has no record`);
    }
    // A service that knows the task's own idempotency key would repeat its old answer.
    const start = () => effect.run(`replay-${newId()}:${effect.id}`);
    const names = choosing(this.#rerun.names, name);
    const running = this.#rerun.run({ names, id: effect.id }, start);
    if (running === undefined) return this.stop(`${quote(name)} has not ended`);
    const result = encodeEffectResult(name, await running, asRecorded);
    this.results.add(name, origin, result);
    if (part?.phase !== "model") return result;
    const other = this.#loop(part.loop, origin).match(part.step, result as LoopTurn);
    return other
      ? this.stop(`it would now call ${quote(other.name)}, and no such call is recorded`)
      : result;
  }

  #loop(name: string, origin: RecordOrigin): LoopRecords {
    const id = resultId(name, origin);
    return this.#loops.getOrInsertComputed(id, () => {
      const own = effectsOf(this.#task).filter((one) => resultId(name, one.origin ?? {}) === id);
      return new LoopRecords(name, new Map(own.map((one) => [effectName(one), one])));
    });
  }
}
