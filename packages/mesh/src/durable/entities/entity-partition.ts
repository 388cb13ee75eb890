import { MeshError, cascadeOf, onAbort, settledWithin } from "@plexus/core";
import type { DrainLimits } from "../../base/drain-limits.ts";
import { hasNotes, type SlowCommand } from "./slow-command.ts";
import { ActiveKeys } from "./active-keys.ts";
import { isRefusal } from "../../runtime/retry-until-decided.ts";
import { nowMs } from "../../base/clock.ts";
import { executeOnce, type ExecutionContext, type CommandHandler } from "./command-execution.ts";
import type { Arrived } from "../../data/partitions/command.ts";
import { HostedPartition } from "../../data/partitions/hosted-partition.ts";
import { DurableCommands, type LaneContext } from "./durable-commands.ts";
import { executionOf } from "../../data/partitions/command.ts";
import type { PartitionContext } from "../../data/partitions/hosted-partition.ts";
import type { Outcome } from "../../data/partitions/record.ts";
import { isMoved, moved } from "../../data/partitions/partition-log.ts";
import type { InFlight } from "../../data/partitions/in-flight.ts";
import type { CommandLetters } from "./command-letters.ts";
import type { StatedCommands } from "./stated-commands.ts";
import { commandExecutor, type CommandExecutor } from "./command-item.ts";

const SWEEP_MS = 1_000;
/** A command that has run for this long is finished here even if its partition moves. */
const SLOW_MS = 200;

/** One partition of an entity while this process owns it: its log, its loaded keys, and its running and queued commands. */
export class EntityPartition extends HostedPartition implements LaneContext {
  readonly handlers: ReadonlyMap<string, CommandHandler>;
  readonly letters: CommandLetters;
  readonly stated: StatedCommands;
  readonly executor: CommandExecutor;
  unrecorded: ExecutionContext["unrecorded"];
  readonly keys: ActiveKeys;
  readonly slow = new Map<InFlight, SlowCommand>();
  #hasNotes: Promise<boolean> | undefined;
  readonly #stopping = new AbortController();
  #lane: DurableCommands | undefined;
  #sweptMs = nowMs();

  /** @param passivateMs how long an idle key stays in memory */
  constructor(
    host: PartitionContext,
    handlers: ReadonlyMap<string, CommandHandler>,
    letters: CommandLetters,
    stated: StatedCommands,
    passivateMs: number,
    partition: number,
    epoch: number,
  ) {
    super(host, partition, epoch);
    this.handlers = handlers;
    this.letters = letters;
    this.stated = stated;
    this.executor = commandExecutor(host.services.runtime, this.entity);
    this.keys = new ActiveKeys(this, passivateMs);
  }

  get size(): number {
    return this.keys.size;
  }

  get stopping(): AbortSignal {
    return this.#stopping.signal;
  }

  /** Whether a former owner has stored a marker for any long-running command. Cached, because any later marker is this owner's own. */
  hasNotes(): Promise<boolean> {
    return (this.#hasNotes ??= hasNotes(this).catch((error: unknown) => {
      this.#hasNotes = undefined;
      throw error;
    }));
  }

  /** False while this process, as former owner, finishes slow commands. Callers then ask the new owner, which waits for them. */
  serves(): boolean {
    return this.phase !== "ended" || this.slow.size === 0;
  }

  assertViable({ key, name, command }: Arrived): void {
    const halted = command.input === undefined ? undefined : this.halts.refusal(this.entity, name);
    if (halted) throw halted;
    const { unrecorded } = this;
    const refusal = unrecorded?.refusal ?? this.#lane?.refusal;
    if (isRefusal(refusal) && (key === unrecorded?.key || command.after > this.journal.cursor)) {
      const { code, message, details } = refusal;
      const text = `Commands of ${this.entity} wait, and may still be executed. ${message} Then ask again with the same id.`;
      throw new MeshError(code, text, { details });
    }
  }

  /**
   * Executes a direct command, or joins its running execution. Rejects with an error that satisfies {@link isMoved} if this process does
   * not own the partition. In that case either nothing has run, or the next owner will find out what was recorded.
   */
  async execute(arrived: Arrived, deadlineMs: number): Promise<Outcome> {
    this.assertOpen();
    const { key, command, envelope } = arrived;
    const question = command.input === undefined;
    this.assertViable(arrived);
    return this.underway.request(
      key,
      executionOf(command),
      envelope.id,
      deadlineMs,
      (execution) => {
        if (!question) execution.command = arrived.name;
        return this.#executeDirect(arrived, execution);
      },
    );
  }

  lose(): void {
    this.end();
    this.#stop();
    this.underway.cancelAll(moved(this), (execution) => this.slow.has(execution));
  }

  finished(): Promise<void> | undefined {
    if (this.slow.size === 0) return undefined;
    const ignore = onAbort(this.host.closed, () => this.underway.cancelAll(moved(this)));
    return this.underway.idle().then(ignore);
  }

  /** Cancels the commands that outlast the drain's limit. A direct command that waits for a model gets the longer limit. */
  drain(limits: DrainLimits): void {
    const { underway } = this;
    const { workMs, effectsMs } = limits;
    const idle = underway.idle();
    void this.executor.drain(moved(this), limits, idle);
    void settledWithin(idle, workMs).then(async () => {
      underway.cancelAll(moved(this), ({ scope }) => Boolean(scope?.durable || scope?.receiving));
      await settledWithin(idle, effectsMs - workMs);
      return underway.cancelAll(moved(this), ({ scope }) => scope?.durable === true);
    });
  }

  override commandWaits() {
    const { wait } = this.executor;
    const source = { kind: "command", name: this.entity } as const;
    const postponed = this.#lane?.waits.map((one) => ({ ...source, ...one })) ?? [];
    return wait ? [...postponed, { ...source, ...wait, count: 0 }] : postponed;
  }

  override held(): Promise<unknown> | undefined {
    return this.executor.held;
  }

  obeyHalts(): void {
    this.#lane?.haltsChanged();
    this.underway.cancelFor(({ command, scope }) => {
      if (command === "") return undefined;
      return this.halts.stop(this.entity, command) ?? this.halts.stopOf(cascadeOf(scope?.lineage));
    });
  }

  /** Called after a reconnect. Polls for durable commands that were missed. */
  restored(): void {
    this.#lane?.look();
  }

  /** Ends overdue commands, evicts idle keys, and purges executed durable commands. */
  override tick(now: number): void {
    super.tick(now);
    if (this.owned()) this.underway.noteSlow(now - SLOW_MS);
    this.#lane?.tick();
    if (now - this.#sweptMs < SWEEP_MS) return;
    this.#sweptMs = now;
    this.keys.passivate(now);
    if (this.phase === "open") this.#lane?.settle();
  }

  protected begin(): void {
    if (this.phase !== "opening") return;
    this.phase = "open";
    this.onForgotten(this.stopping, (token) => this.keys.drop(token));
    this.#lane = new DurableCommands(this);
    this.#lane.ended.catch((error: unknown) => this.#fail(error));
    this.host.opened(this);
  }

  /** Executes a direct command after the durable commands that its caller sent earlier. */
  async #executeDirect(arrived: Arrived, execution: InFlight): Promise<Outcome> {
    // Start loading this key now, because the waiting durable commands load their keys only one at a time.
    if (arrived.command.after > this.journal.cursor) this.keys.use(arrived.key);
    await this.#lane?.passed(arrived.key, arrived.command.after, execution);
    try {
      return await this.keys.inTurn(arrived.key, (active) => {
        const execute = (): Promise<Outcome> => {
          this.assertOpen();
          return executeOnce(this, active, arrived, execution);
        };
        return this.lapsed ? this.confirmed().then(execute) : execute();
      });
    } catch (error) {
      if (isMoved(error)) this.#fail(error);
      throw error;
    }
  }

  #fail(error: unknown): void {
    if (this.phase !== "open") return;
    const { entity, partition } = this;
    if (!isMoved(error)) this.log.error({ err: error, entity, partition }, "reopened");
    this.lose();
    this.host.failed(this);
  }

  #stop(): void {
    this.#stopping.abort(moved(this));
    this.#lane?.stop();
  }

  protected async awaitIdle(successor: Promise<void>): Promise<void> {
    this.#stop();
    const ended = this.underway.idle().then(() => this.#laneEnded());
    await Promise.race([ended, successor]);
    if (await settledWithin(ended, SLOW_MS)) return;
    this.underway.noteSlow(Infinity);
    const noted = await Promise.all([...this.slow.values()].map((command) => command.noted));
    // Wait for pending records. Also wait for any slow command whose marker for the next owner could not be stored.
    await (noted.includes(undefined) ? ended : this.journal.settled());
  }

  /** Waits only briefly for the durable command loop, which may be blocked on a read that is no longer needed. */
  async #laneEnded(): Promise<void> {
    if (this.#lane) await settledWithin(this.#lane.ended, SLOW_MS);
  }

  /** Stores snapshots and the last finished durable command before a handover, so that the next owner need not reread what ran here. */
  protected async snapshotForHandover(): Promise<void> {
    this.keys.snapshotForHandover();
    const recorded = await this.journal.settle({ guest: this.#lane?.isSlow === true });
    this.#lane?.settle(recorded); // the list of waiting work counts every command that stays stored
  }
}
