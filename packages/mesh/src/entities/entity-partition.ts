import { MeshError } from "@plexus/core";
import { ActiveKeys } from "./active-keys.ts";
import { isRefusal } from "../runtime/retry-until-decided.ts";
import { nowMs } from "../base/clock.ts";
import { executeOnce, type ExecutionSite, type CommandHandler } from "./command-execution.ts";
import { HostedPartition, type Arrived } from "../partitions/hosted-partition.ts";
import { DurableCommands, type LaneSite } from "./durable-commands.ts";
import { executionOf } from "../partitions/command.ts";
import type { PartitionHome } from "../partitions/hosted-partition.ts";
import type { Outcome } from "../partitions/record.ts";
import { isMoved, moved } from "../partitions/partition-log.ts";
import type { Execution } from "../partitions/in-flight.ts";

const SWEEP_MS = 1_000;

/** One partition while this process owns it: its log, the keys in memory, what runs and what waits. */
export class EntityPartition extends HostedPartition implements LaneSite {
  readonly handlers: ReadonlyMap<string, CommandHandler>;
  unrecorded: ExecutionSite["unrecorded"];
  readonly keys: ActiveKeys;
  readonly #stopping = new AbortController();
  #lane: DurableCommands | undefined;
  #sweptMs = nowMs();

  /** @param passivateMs how long an idle key stays in memory */
  constructor(
    home: PartitionHome,
    handlers: ReadonlyMap<string, CommandHandler>,
    passivateMs: number,
    partition: number,
    epoch: number,
  ) {
    super(home, partition, epoch);
    this.handlers = handlers;
    this.keys = new ActiveKeys(this, passivateMs);
  }

  get size(): number {
    return this.keys.size;
  }

  get stopping(): AbortSignal {
    return this.#stopping.signal;
  }

  /**
   * Executes the direct command of a request, or joins it if it is being executed. Rejects as {@link isMoved} tells when it
   * does not belong here (any more): nothing has run, or the next owner finds out what has been recorded.
   */
  async execute(arrived: Arrived, deadlineMs: number): Promise<Outcome> {
    this.demandOpen();
    const { key, command, envelope } = arrived;
    const question = command.input === undefined;
    const halted = question ? undefined : this.halts.refusal(this.entity, arrived.name);
    if (halted) throw halted;
    const { unrecorded } = this;
    const refusal = unrecorded?.refusal ?? this.#lane?.refusal;
    if (isRefusal(refusal) && (key === unrecorded?.key || command.after > this.journal.cursor)) {
      const { code, message, details } = refusal;
      const text = `Commands of ${this.entity} wait, and may still be executed. ${message} Then ask again with the same id.`;
      throw new MeshError(code, text, { details });
    }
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

  /** Stops at once: whatever still runs must not be recorded any more. */
  abort(): void {
    this.phase = "ended";
    this.#stop();
    this.underway.cancelAll(moved(this));
  }

  obeyHalts(): void {
    this.underway.cancelFor((command) =>
      command === "" ? undefined : this.halts.stop(this.entity, command),
    );
  }

  /** The connection is back. */
  restored(): void {
    this.#lane?.look();
  }

  /** Ends what is late; forgets idle keys and durable commands that are done. */
  tick(now: number): void {
    this.underway.tick(now);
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
    this.home.opened(this);
  }

  /** A process's direct command comes after the durable ones that it had sent before. */
  async #executeDirect(arrived: Arrived, execution: Execution): Promise<Outcome> {
    await this.#lane?.passed(arrived.command.after, execution);
    try {
      return await this.keys.inTurn(arrived.key, (active) => {
        this.demandOpen();
        return executeOnce(this, active, arrived, execution);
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
    this.abort();
    this.home.failed(this);
  }

  #stop(): void {
    this.#stopping.abort(moved(this));
    this.#lane?.stop();
  }

  protected async quieten(quiet: () => void): Promise<void> {
    this.#stop();
    await this.#lane?.ended.catch(() => undefined);
    await this.underway.idle();
    // With it the next owner need not look at what has been executed here.
    await this.journal.settle(true).catch(() => undefined);
    this.phase = "ended";
    quiet();
  }
}
