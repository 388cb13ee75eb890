import { MeshError, onAbort } from "@plexus/core";
import type { Mesh, Subscription } from "@plexus/mesh";
import { seatName } from "../agents/station.ts";
import { loadDataset } from "../market/dataset.ts";
import {
  type Command,
  Commands,
  Phase,
  type SeatStatus,
  Statuses,
  type Trouble,
} from "../contracts/desk-topics.ts";
import { TradingError } from "../base/errors.ts";
import { feedSchedule } from "../market/feed-schedule.ts";
import { nowMicros } from "../base/micros.ts";
import { type Figures, figures, type Outcome, outcome } from "./outcome.ts";
import { Role, type RunPlan } from "../contracts/run-plan.ts";
import { readStoredRun } from "./stored-run.ts";

/** The desk's timeouts, in milliseconds. */
export interface DeskPatience {
  /** How long to wait for all processes to become ready. */
  readonly start: number;
  /** How long the run may go without any progress. */
  readonly stall: number;
}

const defaultPatience: DeskPatience = { start: 60_000, stall: 15_000 };
/** The stall timeout of a run in which an order may wait for human approval. */
const HUMAN_PATIENCE_MS = 600_000;
/** Delay from the start command until the first bar is due. */
const START_DELAY_US = 100_000;

/** A process counts as alive if its last status is newer than this. Processes report twice a second. */
const LIVELY_MS = 1_000;
const SILENT_MS = 8_000;

const FEEDS: ReadonlySet<Role> = new Set(["index", "stocks"]);
/** Roles that only answer requests, and so never reach the phase "done". */
const SERVING: ReadonlySet<Role> = new Set(["risk", "order", "portfolio"]);

/** A snapshot of a run's progress. */
export interface Progress extends Figures {
  readonly phase: "starting" | "running" | "finishing";
  /** Time since the first bar was due. */
  readonly elapsedMs: number;
  readonly seats: readonly SeatStatus[];
  /** Processes that have stopped reporting while others still report. These processes are hung or restarting. */
  readonly silent: readonly SeatStatus[];
}

/**
 * Coordinates one run: waits for all processes, starts the feeds, watches the statuses until every layer is done, and reads the books from
 * the broker. Open the desk before the processes start, in a mesh without an earlier run.
 */
export class Desk implements AsyncDisposable {
  readonly #mesh: Mesh;
  readonly #plan: RunPlan;
  readonly #patience: DeskPatience;
  readonly #seats = new Map<string, SeatStatus>();
  readonly #heardAt = new Map<string, number>();
  readonly #watchers = new Set<() => void>();
  readonly #dead = new AbortController();
  #subscription: Subscription | undefined;
  #phase: Progress["phase"] = "starting";
  #startAtUs = 0;
  #stopped = false;

  private constructor(mesh: Mesh, plan: RunPlan, patience: DeskPatience) {
    this.#mesh = mesh;
    this.#plan = plan;
    this.#patience = patience;
  }

  static async open(
    mesh: Mesh,
    plan: RunPlan,
    patience: Partial<DeskPatience> = {},
  ): Promise<Desk> {
    const stall = plan.largeOrders === undefined ? {} : { stall: HUMAN_PATIENCE_MS };
    const desk = new Desk(mesh, plan, { ...defaultPatience, ...stall, ...patience });
    desk.#subscription = await mesh.subscribe(Statuses, (status) => desk.#note(status), {
      from: "all",
    });
    return desk;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#subscription?.unsubscribe();
  }

  /** Names of the processes that the plan asks for. */
  get seatNames(): string[] {
    return seatsOf(this.#plan).map(seatName);
  }

  progress(): Progress {
    const seats = [...this.#seats.values()];
    const elapsedMs = this.#startAtUs === 0 ? 0 : (nowMicros() - this.#startAtUs) / 1_000;
    return {
      ...figures(seats, this.#plan),
      phase: this.#phase,
      elapsedMs: Math.max(0, elapsedMs),
      seats,
      silent: this.#silent(seats),
    };
  }

  /** Has a process of the order desk fail, or give answers that its contract forbids. */
  async trouble(seat: string, how: Trouble["how"], forMs: number): Promise<void> {
    await this.#command({ kind: "trouble", seat, how, until: nowMicros() + forMs * 1_000 });
  }

  /**
   * Runs to the end. Aborting `stop` ends the feeds early, and all published bars are still processed.
   * Rejects with the error of `died`, which signals that a process is gone for good, or with `NOT_READY` when processes are missing.
   */
  async run(stop: AbortSignal, died: Promise<never>): Promise<Outcome> {
    died.catch((error: unknown) => this.#dead.abort(error));
    const { start } = this.#patience;
    await this.#command({ kind: "prepare", plan: this.#plan });
    await this.#until("ready", this.seatNames, start, stop);

    this.#startAtUs = nowMicros() + START_DELAY_US;
    this.#phase = "running";
    await this.#command({ kind: "start", startAt: this.#startAtUs });
    const ignore = onAbort(stop, () => {
      this.#stop().catch((error: unknown) => this.#dead.abort(error));
    });
    const sequential = seatsOf(this.#plan).filter(({ role }) => !SERVING.has(role));
    const stalled = await this.#until("done", sequential.map(seatName), Infinity).catch(
      (error: unknown) => {
        if (error instanceof TradingError && error.code === "STALLED") return error;
        throw error;
      },
    );
    ignore();

    this.#phase = "finishing";
    await this.#command({ kind: "finish" });
    await this.#until("finished", this.seatNames, start);
    const { instruments } = feedSchedule(loadDataset(), this.#plan);
    const symbols = instruments.map(({ symbol }) => symbol);
    return outcome([...this.#seats.values()], {
      plan: this.#plan,
      stopped: this.#stopped,
      stored: await readStoredRun(this.#mesh, symbols),
      startAtUs: this.#startAtUs,
      error: stalled === undefined ? undefined : { code: stalled.code, message: stalled.message },
    });
  }

  /** Ends the run early. Pauses the feeds first, so that no feed passes the final slot, however late the stop command arrives. */
  async #stop(): Promise<void> {
    this.#stopped = true;
    await this.#command({ kind: "hold" });
    const moving = (): string[] =>
      [...this.#seats.values()]
        .filter(({ role, counts }) => FEEDS.has(role) && counts["held"] === undefined)
        .map(({ seat }) => seat);
    await this.#when(
      () => this.#phase !== "running" || moving().length === 0,
      this.#patience.start,
      () => `not held: ${moving().join(", ")}`,
    );
    const elapsedUs = Math.max(0, nowMicros() - this.#startAtUs);
    const limit = Math.floor((elapsedUs / 1e6) * this.#plan.rate) + 1;
    await this.#command({ kind: "stop", limit });
  }

  #command(command: Command): Promise<void> {
    return this.#mesh.publish(Commands, command);
  }

  #note(status: SeatStatus): void {
    this.#seats.set(status.seat, status);
    this.#heardAt.set(status.seat, performance.now());
    for (const watcher of this.#watchers) watcher();
  }

  /** Returns the processes that have stopped reporting. If all have stopped, the broker is at fault and the list is empty. */
  #silent(seats: readonly SeatStatus[]): SeatStatus[] {
    const now = performance.now();
    const forMs = ({ seat }: SeatStatus): number => now - (this.#heardAt.get(seat) ?? now);
    if (!seats.some((seat) => forMs(seat) < LIVELY_MS)) return [];
    return seats.filter((seat) => seat.phase !== "finished" && forMs(seat) > SILENT_MS);
  }

  /** Resolves when all named processes have reached `phase`. */
  #until(
    phase: Phase,
    names: readonly string[],
    timeoutMs: number,
    stop?: AbortSignal,
  ): Promise<undefined> {
    const wanted = Phase.options.indexOf(phase);
    const missing = (): string[] =>
      names.filter((name) => {
        const at = this.#seats.get(name)?.phase;
        return at === undefined || Phase.options.indexOf(at) < wanted;
      });
    return this.#when(
      () => missing().length === 0,
      timeoutMs,
      () => `not ${phase}: ${missing().join(", ")}`,
      stop,
    );
  }

  /** Waits for a condition. Rejects with `NOT_READY` on timeout, `STALLED` without progress, or the error that ended the run. */
  async #when(
    condition: () => boolean,
    timeoutMs: number,
    describe: () => string,
    stop?: AbortSignal,
  ): Promise<undefined> {
    let moved = performance.now();
    let before = "";
    const giveUpAt = moved + timeoutMs;
    const { promise, resolve, reject } = Promise.withResolvers<undefined>();
    const check = (): void => {
      const { aborted, reason } = this.#dead.signal;
      if (aborted) reject(reason);
      else if (stop?.aborted === true) reject(stopped(stop));
      else if (condition()) resolve(undefined);
    };
    const watch = setInterval(() => {
      const now = performance.now();
      const motion = this.#motion();
      if (motion !== before) moved = now;
      before = motion;
      if (now > giveUpAt) reject(new TradingError("NOT_READY", describe()));
      else if (now - moved > this.#patience.stall && timeoutMs === Infinity) {
        const seconds = Math.round(this.#patience.stall / 1_000);
        reject(new TradingError("STALLED", `nothing has moved for ${seconds} s; ${describe()}`));
      }
    }, 250);
    this.#watchers.add(check);
    const listeners = [this.#dead.signal, stop].map((end) => onAbort(end, check));
    check();
    try {
      return await promise;
    } finally {
      clearInterval(watch);
      this.#watchers.delete(check);
      for (const ignore of listeners) ignore();
    }
  }

  /** Returns a fingerprint of all phases and counters, which changes whenever any process makes progress. */
  #motion(): string {
    return [...this.#seats.values()]
      .map(({ phase, sent, received }) =>
        [phase, ...Object.values(sent), ...Object.values(received)].join(),
      )
      .join(";");
  }
}

function stopped(stop: AbortSignal): MeshError {
  return new MeshError("CANCELED", "The run was stopped before it had begun.", {
    cause: stop.reason,
  });
}

function seatsOf({ replicas }: RunPlan): { role: Role; index: number }[] {
  return Role.options.flatMap((role) =>
    Array.from({ length: replicas[role] }, (_, index) => ({ role, index })),
  );
}
