import {
  ON_WAIT,
  WorkEnd,
  enclosingIds,
  isEffectName,
  loopEffectOf,
  readName,
  type EffectKey,
  type EffectRecord,
  type NewEffect,
  type Permit,
  type Once,
} from "@plexus/core";
import { nowMs } from "../base/clock.ts";
import { effectName } from "../durable/dead-letters/reruns.ts";
import type { FittingTask } from "../durable/releases/open-work.ts";
import { parseCancelLink, type CancelLink } from "../durable/tasks/cancel-links.ts";
import { eventOf } from "../durable/tasks/message.ts";
import { FollowUps } from "../durable/tasks/workers/follow-ups.ts";
import type { HandledEvent, ListenerContext } from "../messaging/calls/listener-context.ts";
import type { Session } from "../session.ts";
import { addressOf } from "../transport/tasks/task-lane.ts";
import { tenantOfTask } from "../durable/tasks/placement.ts";
import { DurableContext, type Hosted } from "../messaging/calls/capability-context.ts";
import { Execution } from "../runtime/executor/execution.ts";
import type { Runtime } from "../runtime/runtime.ts";
import { memoryRecords } from "./memory-records.ts";
import { ReplayedTask } from "./replayed-task.ts";

/** The reason why a branch of the handler goes no further. */
export type Stop =
  /** It waits for an open question, a tool's approval, a child task or time, as it did before. */
  | { readonly at: "wait" | "approval" }
  /** It would ask a question that the inbox does not have in these words. */
  | { readonly at: "question" }
  | { readonly at: "effect"; readonly name: string }
  | { readonly at: "send"; readonly why: string };

const isSend = (name: string): boolean => readName(name).kind === "sent";

/** The argument of a handler that is tried on an open task. */
class OpenContext extends DurableContext implements ListenerContext {
  readonly event: HandledEvent | undefined;
  readonly #task: OpenTask;

  constructor(task: OpenTask, runtime: Runtime, hosted: Hosted) {
    super(task.execution.scope, runtime, hosted);
    this.event = task.event;
    this.#task = task;
  }

  protected override sleepUntil(_dueAt: number, onWait?: () => void): Promise<void> {
    onWait?.();
    return this.#task.stop({ at: "wait" });
  }
}

/** An open task on which a handler is tried. It answers from the records, and stops where they end. */
export class OpenTask extends ReplayedTask {
  readonly isHeld = true;
  readonly about: string | undefined;
  readonly event: HandledEvent | undefined;
  /** Set for a listener, all of whose sends have records. */
  readonly once: Once | undefined;
  readonly execution: Execution;
  readonly context: DurableContext;
  readonly stops: Stop[] = [];
  /** The questions and children that the handler has come to, as cancel links. */
  readonly followed = new Set<CancelLink>();
  readonly stopped = Promise.withResolvers<void>();
  readonly #session: Session;
  readonly #records: readonly EffectRecord[];
  /** The names of the records that the handler has read, and of the effects that it would run. */
  readonly #reached = new Set<string>();
  readonly #followUps: FollowUps;
  /** The agents of the awaited children that have streams of their own. */
  readonly #owners = new Map<string, string | undefined>();
  #sending = "";
  #reads = 0;
  #activeMs = nowMs();

  constructor(
    session: Session,
    hosted: Hosted,
    task: FittingTask,
    records: readonly EffectRecord[],
  ) {
    super();
    const { id, sender, principal, trace, seq } = task.envelope;
    this.about = task.key?.token;
    this.event = eventOf(task.message);
    this.once = hosted.capability.on && this.#send;
    this.#session = session;
    this.#records = records;
    const watched = records.map((record) => ({
      ...record,
      value: () => (this.#reach(record.name), record.value()),
    }));
    const store = memoryRecords({
      loaded: records,
      earlier: () => watched,
      carryOut: (effect, key) => this.#stopEffect(effect, key),
    });
    // The inbox then treats the handler as an execution of the task. Its work never ends.
    const permit = { work: { deaths: 0 }, excuseDeaths: () => undefined } as unknown as Permit;
    this.execution = new Execution(
      {
        // The lineage is left out, because a replay charges no budget.
        message: { id, sender, principal, trace, lineage: undefined, depth: 0 },
        agent: hosted.contract.name,
        tenant: tenantOfTask(task.envelope, addressOf(task.message.subject).tenant),
        onWait: ON_WAIT.submitted,
        timing: undefined,
        mayBeLast: true,
        sends: undefined,
        records: () => store,
        task: () => this,
      },
      { attempt: Math.max(1, seq), running: { permit, workEnd: new WorkEnd() } },
    );
    this.context = new OpenContext(this, session.requireOpen(), hosted);
    const byName = new Map(watched.map((record) => [record.name, record]));
    this.#followUps = new FollowUps(this.execution, {
      earlier: () => watched,
      reread: async () => watched,
      keepFirst: async (name) => (byName.has(name) ? byName.get(name)!.value() : this.#stopSend()),
      write: async () => {},
    });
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

  followUps(id: string | undefined): Once | undefined {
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

  #stopEffect({ id }: NewEffect, key: EffectKey | string): Promise<never> {
    const name = typeof key === "string" ? key : key[0];
    this.#reach(id);
    const isApproval = loopEffectOf(name)?.gate === "approval";
    return this.stop(isApproval ? { at: "approval" } : { at: "effect", name });
  }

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
