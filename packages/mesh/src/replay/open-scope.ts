import {
  ON_WAIT,
  WorkEnd,
  enclosingIds,
  isEffectName,
  loopEffectOf,
  readName,
  recordedEffects,
  type EffectKey,
  type EffectOptions,
  type EffectRecord,
  type MeshError,
  type NewEffect,
  type Permit,
  type ResultRecords,
} from "@plexus/core";
import { nowMs } from "../base/clock.ts";
import { effectName } from "../durable/dead-letters/reruns.ts";
import type { FittingTask } from "../durable/releases/open-work.ts";
import { parseCancelLink, type CancelLink } from "../durable/tasks/cancel-links.ts";
import { eventOf } from "../durable/tasks/message.ts";
import type { EffectRecords } from "../durable/workers/effect-records.ts";
import { FollowUps } from "../durable/workers/follow-ups.ts";
import { EmittingScope } from "../messaging/calls/emitting-scope.ts";
import type { HandledEvent } from "../messaging/calls/listener-context.ts";
import type { Once } from "../runtime/sends/follow-up.ts";
import type { Session } from "../session.ts";
import { addressOf } from "../transport/tasks/task-lane.ts";
import { tenantOfTask } from "../durable/tasks/placement.ts";

/** The reason why a branch of the handler goes no further. */
export type Stop =
  /** It waits for an open question, a tool's approval, a child task or time, as it did before. */
  | { readonly at: "wait" | "approval" }
  /** It would ask a question that the inbox does not have in these words. */
  | { readonly at: "question" }
  | { readonly at: "effect"; readonly name: string }
  | { readonly at: "send"; readonly why: string };

const isSend = (name: string): boolean => readName(name).kind === "sent";
const nothing = async (): Promise<void> => {};

/** The context of a handler that is tried on an open task. It answers from the records, and stops where they end. */
export class OpenScope extends EmittingScope {
  readonly stops: Stop[] = [];
  /** The questions and children that the handler has come to, as cancel links. */
  readonly followed = new Set<CancelLink>();
  /** Resolves when the replay gives the handler up. */
  readonly stopped = Promise.withResolvers<void>();
  readonly event: HandledEvent | undefined;
  readonly #session: Session;
  readonly #task: FittingTask;
  readonly #records: readonly EffectRecord[];
  /** The names of the records that the handler has read, and of the effects that it would run. */
  readonly #reached = new Set<string>();
  readonly #store;
  protected override readonly keyed;
  readonly #followUps: FollowUps;
  /** The agents of the awaited children that have streams of their own. */
  readonly #owners = new Map<string, string | undefined>();
  #sending = "";
  #reads = 0;
  #activeMs = nowMs();

  constructor(session: Session, task: FittingTask, records: readonly EffectRecord[]) {
    const { log, emitted } = session.requireOpen();
    const { id, sender, principal, trace } = task.envelope;
    // The lineage is left out, because a replay charges no budget.
    super({ id, sender, principal, trace, lineage: undefined, depth: 0 }, Infinity, log, emitted);
    this.onWait = ON_WAIT.submitted;
    // The inbox then treats the handler as an execution of the task. Its work never ends.
    this.runningAttempt = {
      permit: { work: { deaths: 0 }, excuseDeaths: () => undefined } as unknown as Permit,
      workEnd: new WorkEnd(),
    };
    this.event = eventOf(task.message);
    this.#session = session;
    this.#task = task;
    this.#records = records;
    const watched = records.map((record) => ({
      ...record,
      value: () => (this.#reach(record.name), record.value()),
    }));
    const earlier = () => watched;
    this.#store = {
      earlier,
      write: nothing,
      keepFirst: nothing,
      warn() {},
    };
    this.keyed = recordedEffects(this.#store);
    const byName = new Map(watched.map((record) => [record.name, record]));
    const keepFirst = async (name: string) =>
      byName.has(name) ? byName.get(name)!.value() : this.#stopSend();
    const sends: Partial<EffectRecords> = { earlier, keepFirst, write: nothing };
    const stop = (error: MeshError) => this.keyed.stop(error);
    this.#followUps = new FollowUps(this, () => sends as EffectRecords, stop);
  }

  /** The recorded effects that the handler has not come to. An effect stands for those inside it. */
  get unreached(): string[] {
    const isReached = ({ name, origin }: EffectRecord): boolean => {
      const ids = origin?.within ? [...enclosingIds(origin.within), origin.within] : [];
      return [name, ...ids].some((id) => this.#reached.has(id));
    };
    return this.#records.filter((one) => isEffectName(one.name) && !isReached(one)).map(effectName);
  }

  /** True if the task has sent something that the handler has not come to. */
  get skipsSends(): boolean {
    return this.#records.some(({ name }) => isSend(name) && !this.#reached.has(name));
  }

  /** For how long the handler has neither come to a record nor waited for the broker, in ms. */
  get quietMs(): number {
    return this.#reads > 0 ? 0 : nowMs() - this.#activeMs;
  }

  override get tenant(): string | undefined {
    return tenantOfTask(this.#task.envelope, addressOf(this.#task.message.subject).tenant);
  }

  override get about(): string | undefined {
    return this.#task.key?.token;
  }

  override get attemptNumber(): number {
    return Math.max(1, this.#task.envelope.seq);
  }

  override get executesTask(): boolean {
    return true;
  }

  override get loadedRecords(): readonly EffectRecord[] {
    return this.#records;
  }

  override get resultRecords(): ResultRecords {
    return this.#store;
  }

  /** Calls a listener's handler, all of whose sends have records. */
  asListener(handler: () => unknown): unknown {
    this.once = this.#send;
    return handler();
  }

  /** Ends the calling branch. The promise never settles, so that no `catch` can go on. */
  stop(stop: Stop): Promise<never> {
    this.stops.push(stop);
    this.#activeMs = nowMs();
    return new Promise(() => {});
  }

  /** Awaits a read from the broker, during which the handler does not count as quiet. */
  async reading<T>(read: Promise<T>): Promise<T> {
    this.#reads++;
    try {
      return await read;
    } finally {
      this.#reads--;
      this.#activeMs = nowMs();
    }
  }

  override effect<T>(
    key: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T> {
    const name = typeof key === "string" ? key : key?.[0];
    const carryOut = ({ id }: NewEffect) => {
      this.#reach(id);
      const isApproval = loopEffectOf(name)?.gate === "approval";
      return this.stop(isApproval ? { at: "approval" } : { at: "effect", name });
    };
    return this.keyed.effect(key, run, carryOut, options);
  }

  protected override sleepUntil(_dueAt: number, onWait?: () => void): Promise<void> {
    onWait?.();
    return this.stop({ at: "wait" });
  }

  override followUps(id: string | undefined): Once | undefined {
    return id === undefined ? this.once : this.#send;
  }

  override async addCancelLink(link: CancelLink): Promise<void> {
    this.followed.add(link);
    const child = parseCancelLink(link);
    if ("id" in child) this.#owners.set(child.id, child.owner);
  }

  override async waiting<T>(outcome: Promise<T>, task?: string): Promise<T> {
    if (task === undefined) return outcome;
    outcome.catch(() => undefined); // nobody awaits it if the child is still open
    const { store } = this.#session.tasks.services(this.#owners.get(task));
    const isOpen = await this.reading(store.queued(task));
    return isOpen ? this.stop({ at: "wait" }) : this.reading(outcome);
  }

  readonly #send: Once = (work, followUp) => {
    this.#sending = followUp.name;
    return this.#followUps.once(work, followUp);
  };

  #stopSend(): Promise<never> {
    const name = this.#sending;
    return this.stop(
      name === "ask" ? { at: "question" } : { at: "send", why: `it would ${name} anew` },
    );
  }

  #reach(name: string): void {
    this.#reached.add(name);
    this.#activeMs = nowMs();
  }
}
