import { SCHEDULES_OF, dropOldest, unescapeKey, type MeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Denial } from "./denial.ts";

/** An operation that the broker refuses a host, and that other processes depend on. */
export interface Obstacle {
  /**
   * The refused operation: receiving `calls` or `commands`, fetching `tasks`, sending `answers`, firing `schedules`, or renewing the
   * registry `record`.
   */
  readonly stops: "calls" | "commands" | "tasks" | "answers" | "schedules" | "record";
  /** `UNAUTHORIZED` or `LIMIT_EXCEEDED`. */
  readonly code: string;
  /** Names the permission or limit. */
  readonly message: string;
  /** The most recent task lanes or answer subjects that are affected. Undefined if all are. */
  readonly parts?: readonly string[];
}

/** Identifies the work that cannot proceed because the broker refuses an operation. */
export interface Stopped {
  readonly stops: Obstacle["stops"];
  /** The affected agent. Undefined if all agents of the process are affected. */
  readonly agent?: string;
  readonly part?: string;
}

interface Entry {
  readonly where: Stopped;
  readonly error: MeshError;
  untilMs: number;
}

const VALID_MS = 4_000; // an operation that is still needed is retried, and refused again, within this time
const MAX_ENTRIES = 4_096;
const MAX_PARTS = 128;
const BUCKET_KEY = /^(?:\$JS\.(?:[^.]+\.)?API\.)?\$KV\.[^.]+-leases\.(.+)$/;
/** Matches a reply subject in a caller's inbox, whose last token is a message counter. */
const ANSWER = /^[^$].*\.\d[^.]*$/;

/** The refusals that currently block this process's hosts. Each expires after `VALID_MS`; a subscription's lasts until it is released. */
export class ActiveRefusals {
  /** Called when the broker has newly refused an operation that a host needs. */
  onNew: (() => void) | undefined;
  readonly #entries = new Map<unknown, Entry>();

  /** Records that the broker refuses an operation. @param holder if given, the entry lasts until {@link release} gets this object */
  note(where: Stopped, error: MeshError, holder?: object): void {
    if (error.code !== "UNAUTHORIZED" && error.code !== "LIMIT_EXCEEDED") return;
    const key = holder ?? `${where.stops} ${where.agent} ${where.part}`;
    const known = this.#entries.has(key);
    if (!known && this.#entries.size >= MAX_ENTRIES) dropOldest(this.#entries);
    this.#entries.set(key, { where, error, untilMs: holder ? Infinity : nowMs() + VALID_MS });
    if (!known) this.onNew?.();
  }

  release(holder: object): void {
    const entry = this.#entries.get(holder);
    if (entry) entry.untilMs = Math.min(entry.untilMs, nowMs() + VALID_MS);
  }

  /** True while the broker is refusing any operation that this process's hosts need. */
  get present(): boolean {
    const now = nowMs();
    for (const [key, { untilMs }] of this.#entries) if (untilMs <= now) this.#entries.delete(key);
    return this.#entries.size > 0;
  }

  /** Lists the operations that the broker currently refuses this process's hosts of an agent or entity. */
  of(agent: string): Obstacle[] {
    if (!this.present) return [];
    const own = [...this.#entries.values()].filter(({ where }) => (where.agent ?? agent) === agent);
    return Array.from(
      Map.groupBy(own, ({ where }) => where.stops),
      ([stops, entries]) => {
        const { code, message } = entries.at(-1)!.error;
        const parts = entries.flatMap(({ where }) => where.part ?? []).slice(-MAX_PARTS);
        return {
          stops,
          code,
          message,
          ...(entries.every(({ where }) => where.part !== undefined) && { parts }),
        };
      },
    );
  }
}

/** Infers from a permission violation's subject which kind of work, such as calls or commands, is blocked. */
export function stoppedBy({ operation, subject }: Denial, mesh: string): Stopped | undefined {
  const [first, second, agent = "", , mark] = subject.split(".");
  if (operation === "subscribe") {
    if (first !== mesh || second !== "rpc") return undefined;
    return { stops: mark === "p" ? "commands" : "calls", agent };
  }
  if (first !== mesh && ANSWER.test(subject)) return { stops: "answers", part: subject };
  const [kind = "", entity] = BUCKET_KEY.exec(subject)?.[1]?.split(".") ?? [];
  if (kind === "shards" && entity !== undefined) return { stops: "commands", agent: entity };
  const lease = unescapeKey(kind) ?? "";
  if (!lease.startsWith(SCHEDULES_OF)) return undefined;
  return { stops: "schedules", agent: lease.slice(SCHEDULES_OF.length) };
}
