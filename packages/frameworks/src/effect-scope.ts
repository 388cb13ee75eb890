import { AsyncLocalStorage } from "node:async_hooks";
import { randomBytes } from "node:crypto";
import {
  EffectLocal,
  MeshError,
  approvalIn,
  approvalSchema,
  currentWork,
  isMeshError,
  quote,
  raceSignal,
  refusalText,
  readKey,
  toJson,
  toolPostponement,
  type EffectKey,
  type KeyedContext,
} from "@plexus/core";
import { nextUse, numberedEffect } from "./numbered.ts";
import { aborted, type Recording } from "./recording.ts";
import type { Change, Tracked } from "./run-context.ts";
import {
  errorForModel,
  fromStored,
  revivedError,
  storedError,
  toStored,
  type StoredError,
} from "./stored.ts";

/** A tool call that a model has requested. */
export interface ToolUse {
  readonly id: string;
  readonly name: string;
}

/** A person's decision about an approval. */
export interface Verdict {
  readonly approved: boolean;
  readonly reason?: string;
}

/** How {@link EffectScope.tool} treats the record of a call. */
interface ToolOptions {
  /** Returns false for a recorded result that a replay should skip. */
  readonly isFinal?: (result: unknown) => boolean;
  /** The tool's error fails the run, so the next attempt executes the tool again. */
  readonly failsRun?: boolean;
  /** The agent run's context object, whose changes by the tool are recorded with the result. */
  readonly context?: Tracked | undefined;
}

interface ToolRecord {
  readonly value?: unknown;
  readonly error?: StoredError;
  /** The number of the attempt that this error failed. */
  readonly attempt?: number;
  readonly changes?: readonly Change[];
}

/** Carries an error of the framework or of user code out of an effect, so that the caller receives it without ending the execution. */
class CallersError extends Error {}

/** The runs of agents that have the same name and key, and the same enclosing effect. */
interface Namesakes {
  readonly agent: string;
  /** The scope of each call that is under way. */
  readonly calls: EffectScope[];
}

const agentRuns = new EffectLocal<Namesakes>();

/** Where the running code is within a recording. */
interface RecordingPlace {
  /** The scope of the running agent or tool. */
  readonly scope?: EffectScope;
  /** Set while a model's answer is being recorded, which a nested wrapper must not record again. */
  readonly isAnswering?: true;
}

/** A framework passes no argument on to its models and tools, so they find their place here. */
const places = new AsyncLocalStorage<RecordingPlace>();

export function recordingPlace(): RecordingPlace {
  return places.getStore() ?? {};
}

export function atPlace<T>(change: RecordingPlace, run: () => T): T {
  return places.run({ ...recordingPlace(), ...change }, run);
}

/**
 * A scope for effect names: one invocation of an agent, or one execution of a tool, within a recording. Its effect names are unique. They
 * depend neither on the prompt, which may contain the time, nor on the order in which parallel work finishes.
 */
export class EffectScope {
  readonly recording: Recording;
  readonly #id: Promise<string>;
  readonly #parent: EffectScope | undefined;
  /** True if the scope runs inside a tool's effect, which the recording waits for. */
  readonly #nested: boolean;
  readonly #namesakes: Namesakes | undefined;
  readonly #home = AsyncLocalStorage.snapshot();
  readonly #counts = new Map<string, number>();
  /** Set once one of the scope's calls has been aborted. The scope's return value must then not be recorded as its result. */
  #spoiled = false;

  constructor(
    recording: Recording,
    id: Promise<string> | string,
    parent?: EffectScope,
    { isTool = false, namesakes }: { isTool?: boolean; namesakes?: Namesakes } = {},
  ) {
    this.recording = recording;
    this.#id = Promise.resolve(id);
    this.#id.catch(() => undefined); // each effect of the scope receives the rejection
    this.#parent = parent;
    this.#namesakes = namesakes;
    this.#nested = isTool || (parent !== undefined && parent.#nested);
  }

  /**
   * Opens a scope for an agent that is invoked now. A replay tells the runs with one name and key
   * apart by their order, so they must not overlap. Throws `INVALID_INPUT` for a bad key.
   */
  open(agent: string, key: EffectKey | undefined): EffectScope {
    const context: KeyedContext = this.recording.context;
    const name = key ? readKey([agent, readKey(key).id]).id : agent;
    const newId = () => `${agent} ${randomBytes(6).toString("base64url")}`;
    // Keep the agent's name, so that work which 0.9.0 has begun continues under a new key.
    const id = this.#awaited(() =>
      key
        ? context.effect([agent, key, nextUse(context, name)], newId)
        : numberedEffect(context, agent, newId),
    );
    const runs = agentRuns.of(context).getOrInsertComputed(name, () => ({ agent, calls: [] }));
    return new EffectScope(this.recording, id, this, { namesakes: runs });
  }

  /** Returns `name` followed by the count of its uses in this scope. */
  numbered(name: string): string {
    const count = (this.#counts.get(name) ?? 0) + 1;
    this.#counts.set(name, count);
    return `${name} ${count}`;
  }

  /** Undoes the last {@link numbered} call for `name`, so that the next effect of that name gets the same number. */
  unnumber(name: string): void {
    this.#counts.set(name, this.#counts.get(name)! - 1);
  }

  /** Runs an effect whose name does not depend on this scope. If it rejects, the execution ends. */
  inPlace<T>(name: string, run: (key: string) => T | Promise<T>): Promise<T> {
    return this.#awaited(() => numberedEffect(this.recording.context, name, run));
  }

  /** Runs an effect that is named within this scope. If the effect rejects, the execution ends. */
  effect<T>(name: string, run: (key: string) => T | Promise<T>): Promise<T> {
    const { recording } = this;
    return this.#atHome(name, (full) =>
      recording.awaits(numberedEffect(recording.context, full, run)),
    );
  }

  /** Runs a segment of an agent's run in its own scope, and records the result. A `MeshError` from the segment ends the execution. */
  stretch<T>(run: (scope: EffectScope) => Promise<T>): Promise<T> {
    const { recording } = this;
    return this.#atHome(this.numbered("stretch"), (full) =>
      numberedEffect(recording.context, full, () =>
        new EffectScope(recording, full, this)
          .#whole(run)
          .catch((error: unknown) => this.#pass(error)),
      ),
    );
  }

  /**
   * Executes a tool once, unless an outage postpones the work. Any other error is recorded, because
   * the model may have read it, and so are the tool's changes to the context.
   */
  async tool(
    { id, name }: ToolUse,
    execute: () => unknown,
    { isFinal = () => true, failsRun = false, context }: ToolOptions = {},
  ): Promise<unknown> {
    const { recording } = this;
    const { attempt = 1 } = recording.context;
    const effect = this.numbered(`tool ${name} ${id}`);
    const own = `${await this.#id}/${effect}`;
    for (;;) {
      let [ran, thrown]: [boolean, unknown] = [false, undefined];
      const record = await this.effect(effect, () =>
        new EffectScope(recording, own, this, { isTool: true }).#whole(
          async (): Promise<ToolRecord> => {
            ran = true;
            const changed = context?.watch();
            let outcome: ToolRecord;
            try {
              outcome = { value: toStored(await execute()) };
            } catch (error) {
              if (recording.signal.aborted) throw recording.signal.reason;
              const ending =
                meshErrorIn(error, "BUDGET_EXCEEDED") ??
                toolPostponement(currentWork(), { name }, own, error, "yes");
              if (ending) throw ending;
              thrown = failsRun ? error : errorForModel(error);
              outcome = { error: storedError(error), ...(failsRun && { attempt }) };
            }
            const changes = changed?.() ?? [];
            return { ...outcome, ...(changes.length > 0 && { changes }) };
          },
        ),
      );
      if (!ran && (record.attempt ?? attempt) < attempt) continue;
      if (!ran) context?.apply(record.changes ?? []);
      if (record.error) throw thrown ?? revivedError(record.error);
      if (ran || isFinal(record.value)) return fromStored(record.value);
    }
  }

  /** Records an approval rule's decision, so that a replay reuses it. An error of the rule is passed on to the framework. */
  rule<T>({ id, name }: ToolUse, decide: () => T | PromiseLike<T>): Promise<T> {
    return this.effect(this.numbered(`rule ${name} ${id}`), async () => {
      try {
        return await decide();
      } catch (error) {
        return this.#pass(error);
      }
    });
  }

  /** Asks a person whether a tool may run. In a graph's node this suspends the execution, and the next execution gets the answer. */
  async approval({ id, name: tool }: ToolUse, input: unknown): Promise<Verdict> {
    const { context, options, signal } = this.recording;
    const { onApproval } = options;
    const request = { tool, input: toJson(input) ?? null, approve: "yes or no" } as const;
    const name = this.numbered(`approval ${tool} ${id}`);
    const answer = await (onApproval
      ? this.effect(name, (key) => raceSignal(onApproval({ ...request, key, signal }), signal))
      : this.#atHome(name, async (full) => {
          if (context.interrupt) return context.interrupt(request, approvalSchema, { name: full });
          const text = `Tool ${quote(tool)} needs approval, and no person can be asked: use hostAgent, run the agent in a node of a graph, or give onApproval.`;
          throw new MeshError("INVALID_CONTRACT", text);
        }));
    if (approvalIn(answer) === true) return { approved: true };
    return { approved: false, reason: refusalText(answer) };
  }

  /** Ends the execution with an error that the framework must not handle. The framework only sees an abort error. */
  async end(error: unknown): Promise<never> {
    this.recording.fail(error);
    this.#spoil();
    // Wait until running tools are recorded: once the framework sees the error, it aborts them.
    if (!this.#nested) await this.recording.stopped;
    throw aborted();
  }

  #pass(error: unknown): never {
    const { failure, signal } = this.recording;
    if (failure || signal.aborted || meshErrorIn(error)) throw error;
    throw new CallersError(storedError(error).message, { cause: error });
  }

  #spoil(): void {
    this.#spoiled = true;
    if (this.#parent) this.#parent.#spoil();
  }

  async #whole<T>(run: (scope: EffectScope) => Promise<T>): Promise<T> {
    const result = await atPlace({ scope: this }, () => run(this));
    if (this.#spoiled) throw this.recording.failure!.error;
    return result;
  }

  #awaited<T>(begin: () => Promise<T>): Promise<T> {
    return this.#guarded(() => this.recording.awaits(begin()));
  }

  /** Makes a call of this scope, unless a call of one of its namesakes is under way. */
  async #alone<T>(begin: () => Promise<T>): Promise<T> {
    if (this.#namesakes === undefined) return begin();
    const { agent, calls } = this.#namesakes;
    if (calls.some((scope) => scope !== this)) {
      const text = `Two runs of the agent ${quote(agent)} overlap, so a replay could not tell them apart. Give each its own key, as in recorded(agent, { key: ["review", item.id] }) or recordedRun(agent, input, { key: ["review", item.id] }).`;
      throw new MeshError("INVALID_CONTRACT", text, { retryable: false });
    }
    calls.push(this);
    return begin().finally(() => calls.pop());
  }

  async #guarded<T>(begin: () => Promise<T>): Promise<T> {
    const { failure, signal } = this.recording;
    if (failure) return this.end(failure.error);
    try {
      signal.throwIfAborted();
      return await begin();
    } catch (error) {
      if (error instanceof CallersError) throw error.cause;
      return this.end(meshErrorIn(error) ?? error);
    }
  }

  /** Starts an effect in the scope's original async context and a new event loop turn, so that framework timing cannot affect replay. */
  async #atHome<T>(name: string, begin: (fullName: string) => Promise<T>): Promise<T> {
    const full = `${await this.#id}/${name}`;
    const call = () => this.#guarded(() => this.#alone(() => begin(full)));
    return new Promise((resolve) => {
      this.#home(() => setImmediate(() => resolve(call())));
    });
  }
}

/** Finds a MeshError in an error's chain of causes, because frameworks wrap errors in their own. */
export function meshErrorIn(error: unknown, code?: MeshError["code"]): MeshError | undefined {
  for (let [at, depth] = [error, 0]; at instanceof Object && depth < 10; depth++) {
    if (isMeshError(at) && (code ?? at.code) === at.code) return at;
    const { cause, error: inner } = at as { cause?: unknown; error?: unknown };
    at = cause ?? inner;
  }
  return undefined;
}
