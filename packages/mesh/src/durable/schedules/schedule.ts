import type { Agent, Duration, Priority } from "@plexus/core";
import type { z } from "zod";

export const OVERLAPS = ["allow", "skip", "wait", "cancel"] as const;
export const CATCH_UPS = ["latest", "all", "none"] as const;

/** When a schedule fires. Set exactly one of `cron`, `every` and `at`. */
export interface ScheduleTimes {
  /** A cron expression of five fields, or six with the seconds first, or a shortcut such as `@hourly` or `@daily`. */
  readonly cron?: string | undefined;
  /** The time zone for `cron`, such as `Europe/Berlin`. Default `UTC`. */
  readonly timeZone?: string | undefined;
  /** A fixed interval of at least 1 s. The first firing is one interval from now. */
  readonly every?: Duration | undefined;
  /** The time of a single firing: a Date, an ISO 8601 string, or milliseconds since the epoch. */
  readonly at?: Date | string | number | undefined;
}

interface ScheduleOptions extends ScheduleTimes {
  /** The id of the person whom the input is about. `mesh.forget` then removes the schedule, and covers its `forgettable` tasks or runs. */
  readonly about?: string | undefined;
  /** If the previous task or run has not ended: start anyway (`allow`, default), `skip` this firing, `wait` for it, or `cancel` it. */
  readonly overlap?: (typeof OVERLAPS)[number] | undefined;
  /** Which missed firings to make up for. Default `latest`. */
  readonly catchUp?: (typeof CATCH_UPS)[number] | undefined;
  /** How late a firing may be before it counts as missed. At least 1 s; default 10 s. */
  readonly grace?: Duration | undefined;
  /** The name of an input field that receives the scheduled time, in ISO 8601. */
  readonly timeField?: string | undefined;
}

/** A schedule that submits tasks. If `agent` is a name instead of a contract, the input is checked only if a host is running. */
export interface TaskSchedule<
  A extends Agent = Agent,
  K extends keyof A["capabilities"] & string = string,
> extends ScheduleOptions {
  readonly agent: A | string;
  readonly capability: K;
  readonly input?: Unfinished<z.input<A["capabilities"][K]["input"]>>;
  readonly priority?: Priority | undefined;
  /** The time after its submission within which each task must end. */
  readonly deadline?: Duration | undefined;
}

/** An input that may be incomplete, because `timeField` can supply a field. */
type Unfinished<T> = T | Partial<T>;

/** A schedule that starts workflow runs, each on a new thread. */
export interface GraphSchedule extends ScheduleOptions {
  /** A compiled graph, or its name. */
  readonly graph:
    | {
        readonly plan: { readonly name: string; readonly input?: z.ZodType | undefined };
        /** @internal */
        straysOf?(input: unknown): readonly string[];
      }
    | string;
  readonly input?: unknown;
}

export type Timing =
  | { readonly cron: string; readonly timeZone: string }
  | { readonly everyMs: number }
  | { readonly at: number };

/** The validated settings of a schedule. */
export interface Definition {
  readonly name: string;
  readonly when: Timing;
  readonly target:
    | { readonly agent: string; readonly capability: string }
    | { readonly graph: string };
  readonly input?: unknown;
  /** @internal Lists the fields of the input that the contract does not know, if there was a contract. */
  readonly contentType?: string | undefined;
  /** @internal The same list for a graph, in the form that its hosts take. */
  readonly strays?: readonly string[] | undefined;
  readonly timeField?: string | undefined;
  readonly priority?: Priority | undefined;
  readonly deadlineMs?: number | undefined;
  readonly about?: string | undefined;
  /** The tenant whose work has set the schedule, and for which it fires. `default` means none. */
  readonly tenant?: string | undefined;
  readonly overlap: (typeof OVERLAPS)[number];
  readonly catchUp: (typeof CATCH_UPS)[number];
  readonly graceMs: number;
}

/** The outcome of one firing time of a schedule. All times are milliseconds since the epoch, by the broker's clock. */
export interface Firing {
  readonly due: number;
  /** `fired`: the task or run was started. `missed`: covers all firing times up to the next entry. `failed`: the start was refused. */
  readonly outcome: "fired" | "skipped" | "missed" | "failed";
  /** The id of the task, or the thread of the run. */
  readonly id?: string;
  readonly error?: string;
  readonly manual?: true;
}

/** A schedule as it is stored in the broker. */
export interface ScheduleRecord extends Definition {
  /** The blob reference that replaces a large `input`. */
  readonly reference?: Uint8Array | undefined;
  /** The earliest firing time that has not been decided yet. Undefined if there are no more firings. */
  readonly due?: number | undefined;
  /** A firing time that has been decided, but whose task or run may not be stored yet. */
  readonly owed?: number | undefined;
  /** The most recently started task or thread, which the overlap policy checks. */
  readonly previous?: string | undefined;
  /** True if the due firing is waiting for the previous task or run to end. */
  readonly waiting?: true | undefined;
  readonly paused?: { readonly by: string; readonly at: number } | undefined;
  /** The error of the last attempt to fire. */
  readonly error?: string | undefined;
  /** The number of tasks or runs that the schedule has started. */
  readonly fired: number;
  /** The last ten firings, newest first. */
  readonly history: readonly Firing[];
}

/** A schedule with its current status. */
export interface Schedule extends Definition, Pick<ScheduleRecord, "paused" | "fired" | "history"> {
  /** `unattended`: no process fires the schedule. `waiting`: the previous task or run has not ended. `done`: no firings remain. */
  readonly state: "active" | "waiting" | "paused" | "done" | "unattended" | "failing" | "late";
  /** The size of the input in bytes, if it exceeds 32 KiB. `input` is then omitted. */
  readonly inputBytes?: number;
  /** A description of the schedule's problem, with advice on how to fix it. */
  readonly problem?: string;
  /** A human-readable form of `when`. */
  readonly rule: string;
  /** The next ten firing times, or only the next one in the result of `list`. */
  readonly next: readonly number[];
  /** How long a due firing has been overdue, in ms. */
  readonly lateMs: number;
}
