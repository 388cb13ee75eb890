import { randomUUID } from "node:crypto";
import {
  MeshError,
  canonicalJson,
  failureFacts,
  raceSignal,
  readKey,
  readName,
  settledWithin,
  toJson,
  writeName,
  type EffectKey,
  type EffectRecord,
} from "@plexus/core";
import { parseBody, stringify, withBigints } from "./bodies.ts";
import { OpenWaits } from "./open-waits.ts";
import { usedTwice } from "./recorded-calls.ts";
import { concernsHost, type Execution, type Round } from "./round.ts";
import { STEP_ROUTES, type Plan, type StepRoute } from "./step-routes.ts";

/** A larger step is left out of `records`, so the service asks for it. */
const MAX_RECORD_CHARS = 4_096;
/** For each open wait, how long the next round waits for the others after one has ended. */
const GATHER_MS = 20;
/** Begins the id of a stored part of the order. */
const ORDER = "order-";
const WAITING = { waiting: true };

/** A finished step, with which the service answers its own request. */
interface StepRecord {
  readonly route: StepRoute;
  readonly key: EffectKey;
  readonly request?: unknown;
  readonly response: unknown;
}

/** A request as the work stores it: the route, and the body as JSON. */
type Noted = readonly [route: StepRoute, body: string];

interface Step {
  readonly asked: Omit<StepRecord, "response">;
  readonly content: string;
  readonly response: Promise<unknown>;
  /** Resolves once the step has ended or has begun to wait. */
  readonly known: Promise<unknown>;
  /** Resolves once the step has ended, and `waitsFor` says so. */
  readonly ended: Promise<void>;
  /** What the step is waiting for, if it is. */
  waitsFor?: string | undefined;
  /** The last round that has asked for the step. */
  round?: Round;
}

/**
 * The keyed steps of one execution, which outlive its rounds. When the work waits, it stores the
 * requests of the finished ones. A later execution makes those again before its first round, as a
 * TypeScript handler would, so that it has `records` too. No response is stored here.
 */
export class Steps {
  /** Each round has its own. */
  waits = new OpenWaits();
  /** For each open update, the value that the service was last shown. */
  readonly shown = new Map<string, string>();
  readonly #execution: Execution;
  readonly #steps = new Map<string, Step>();
  /** The small steps that have succeeded, by their ids. */
  readonly #records = new Map<string, StepRecord>();
  /** The service's labels for its results, in the order in which its handler has got them. */
  #order: string[] = [];
  #unstored: Noted[] = [];
  /** Set while the service runs or is about to, so that the handler does not leave its host. */
  #endWork: (() => void) | undefined;

  constructor(execution: Execution) {
    this.#execution = execution;
  }

  /** Makes the stored requests of earlier executions again. A replay must see the service's own. */
  async restore(earlier: readonly EffectRecord[]): Promise<void> {
    const { host } = this.#execution;
    const stored = (isOrder: boolean) =>
      earlier.flatMap((record) => {
        const name = readName(record.name);
        return name.kind === "steps" && name.id.startsWith(ORDER) === isOrder
          ? [record.value()]
          : [];
      });
    this.#order = stored(true).flat() as string[];
    if (host.abandoned) return;
    const lists = stored(false) as (Noted[] | null)[];
    const noted = lists.slice(lists.lastIndexOf(null) + 1).flatMap((list) => list!);
    const redo = async ([route, text]: Noted) => {
      const body = parseBody(Buffer.from(text));
      const plan = STEP_ROUTES[route](body, this.#execution, this);
      await this.#open(route, { ...plan, isNoted: false }, body).known;
    };
    await Promise.allSettled(noted.map(redo));
  }

  /** The number of effects, calls and small steps that a new round would go through again. */
  get finished(): number {
    return this.#execution.results.size + this.#records.size;
  }

  /** Returns what a new round's request says about the steps so far. */
  beginRound() {
    this.waits = new OpenWaits();
    const open: StepRecord[] = [];
    for (const { asked, response, waitsFor } of this.#steps.values()) {
      if (waitsFor === undefined) continue;
      this.waits.add(asked, response);
      const record = { ...asked, response: WAITING };
      if (isSmall(record)) open.push(record);
    }
    return { records: [...this.#records.values()], open, order: this.#order };
  }

  /** Resolves once every later round and execution will get these labels in `order`. */
  async addOrder(labels: readonly string[]): Promise<void> {
    const id = ORDER + randomUUID();
    await this.#execution.host.keep(writeName({ kind: "steps", id }), labels);
    this.#order = this.#order.concat(labels);
  }

  /**
   * Resolves with a step's response. If the step has to wait, interrupts the round and rejects.
   * @param goesOn true if the service can go on beside a wait, and is only told of it
   */
  async answer(round: Round, route: StepRoute, body: unknown, goesOn = false): Promise<unknown> {
    const plan = STEP_ROUTES[route](body, this.#execution, this);
    const { waits } = this;
    let step = this.#open(route, plan, body);
    if (step.content !== contentOf(plan)) {
      if (step.round === round) throw round.fail(usedTwice(plan.key));
      void round.awaits(this.#store(null));
      throw round.fail(changed());
    }
    step.round = round;
    await round.awaits(step.known);
    if (plan.refusing && step.waitsFor === undefined) {
      const again = plan.refusing(await step.response);
      waits.delete(step.response);
      for (const known of [this.#steps, this.#records]) known.delete(idOf(route, plan));
      step = Object.assign(this.#open(route, again, body), { round });
      await round.awaits(step.known);
    }
    if (step.waitsFor !== undefined && !goesOn) await round.keepFor(step.ended, this.finished);
    if (step.waitsFor !== undefined) {
      if (!goesOn) throw round.waitFor(step.waitsFor, step.response);
      waits.add(step.asked, step.response);
      return WAITING;
    }
    waits.delete(step.response);
    return step.response.catch((error: unknown) => {
      const isOfChild = failureFacts(error).failedTask !== undefined;
      throw !isOfChild && concernsHost(error) ? round.fail(error) : error;
    });
  }

  /** Adds an effect that the service has run or has found recorded. */
  addEffect(key: EffectKey): void {
    const [route, body] = ["/effects/start", { key }] as const;
    this.#open(route, STEP_ROUTES[route](body, this.#execution), body);
  }

  /** Resolves when a new round can get further, because one of these or an open wait has ended. */
  async wait(waits: readonly Promise<unknown>[]): Promise<void> {
    const { context, host } = this.#execution;
    if (this.#unstored.length > 0) await this.#store(this.#unstored.splice(0));
    const all = new Set(waits).union(this.waits.responses);
    const ends = Array.from(all, (one) => one.catch(() => undefined));
    this.#endWork?.();
    await raceSignal(Promise.race(ends), context.signal);
    this.#endWork = host.beginWork();
    await raceSignal(settledWithin(Promise.all(ends), GATHER_MS * ends.length), context.signal);
  }

  #open(route: StepRoute, plan: Plan, body: unknown): Step {
    this.#endWork ??= this.#execution.host.beginWork();
    const { key, request, isNoted } = plan;
    const id = idOf(route, plan);
    return this.#steps.getOrInsertComputed(id, () => {
      const asked = { route, key, request: withBigints(request) };
      const known = Promise.withResolvers<void>();
      const onWait = (what: string): void => {
        step.waitsFor = what;
        known.resolve();
      };
      const succeeded = (response: unknown): void => {
        if (plan.isOpen?.()) return void this.#steps.delete(id);
        const record = { ...asked, response };
        if (!isSmall(record)) return;
        this.#records.set(id, record);
        if (isNoted) this.#unstored.push([route, stringify(withBigints(plan.noted ?? body))]);
      };
      // The service has not asked for a restored step yet, and may do so with other content.
      const failed = () => void (step.round === undefined && this.#steps.delete(id));
      const response = plan.start(onWait);
      const ended = response.then(succeeded, failed).finally(() => {
        step.waitsFor = undefined;
        known.resolve();
      });
      const step: Step = { asked, content: contentOf(plan), response, known: known.promise, ended };
      return step;
    });
  }

  /** `null` voids what is stored so far. */
  async #store(noted: Noted[] | null): Promise<void> {
    await this.#execution.host.keep(writeName({ kind: "steps", id: randomUUID() }), noted);
  }
}

function idOf(route: StepRoute, { key }: Plan): string {
  return `${route} ${readKey(key).id}`;
}

function isSmall(record: StepRecord): boolean {
  return stringify(record).length <= MAX_RECORD_CHARS;
}

function contentOf({ request }: Plan): string {
  return canonicalJson(toJson(withBigints(request)) ?? null);
}

/** Only a new execution may change a step, so this error starts one, and uses no attempt. */
function changed(): MeshError {
  const text = "The service has changed a question or another step, so the handler starts again.";
  return new MeshError("CONFLICT", text, { retryable: true, details: { retryAfterMs: 0 } });
}
