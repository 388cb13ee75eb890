import { AsyncLocalStorage } from "node:async_hooks";
import type { EnclosingEffect } from "../../effects/enclosing-effect.ts";
import type { RunningAttempt } from "../../failures/attempt-outcome.ts";
import type { Permit } from "../../resilience/deaths.ts";
import type { WorkTimeout } from "../../resilience/work-timeout.ts";
import type { Scope } from "../../scope/scope.ts";
import type { RunningTask, StoredExecution } from "../../scope/stored-execution.ts";
import type { Heritage } from "../../wire/lineage.ts";
import { ON_WAIT, type OnWait } from "./on-wait.ts";
import type { RunningSpan, Step, UnrepeatableJob } from "./work-parts.ts";

/** The tenant of work that names none. */
export const DEFAULT_TENANT = "default";
/** Why a caller cannot have {@link DEFAULT_TENANT}: work without a tenant sees that of all tenants. */
export const RESERVED_TENANT =
  'The tenant "default" is reserved for work without a tenant. Give the customer another name, such as "default-customer", or give no tenant.';

const store = new AsyncLocalStorage<Work>();
const NO_TIMEOUTS: readonly WorkTimeout[] = [];

type Derived =
  | "execution"
  | "task"
  | "tenant"
  | "lineage"
  | "onWait"
  | "isInOutage"
  | "noteProgress"
  | "with"
  | "run";

/**
 * The record of the running work. A handler starts from a new one, so it inherits only what its
 * message carries. A node, a turn, a job or a part of a handler derives one with {@link with}.
 */
export class Work {
  /** The handler of a call, a task, an event or a command. */
  readonly handler: Scope | undefined;
  /** The handler again, or else the request that a run or a conversation has stored. */
  readonly request: Scope | undefined;
  /** The innermost node, turn or job. */
  readonly step: Step | undefined;
  /** The innermost effect that is being carried out, of the handler or of a node. */
  readonly effect: EnclosingEffect | undefined;
  /** The attempt at stored work, with the failure that it follows. */
  readonly attempt: RunningAttempt | undefined;
  /** The quarantine's permit, if the work has lost a host before. */
  readonly permit: Permit | undefined;
  /** The timeouts of the nodes and tools around the running code, outermost first. */
  readonly timeouts: readonly WorkTimeout[] = NO_TIMEOUTS;
  /** Replaces the request's tenant. See {@link forTenant}. */
  readonly chosenTenant: string | undefined;
  /** The innermost span that is not the handler's own. */
  readonly span: RunningSpan | undefined;
  /** Set in a repeated execution: the id under which its calls are counted. */
  readonly repeat: string | undefined;
  /** True in a compensation, whose messages are delivered even if its cascade is stopped. */
  readonly isUndoing: boolean | undefined;
  /** Set in a node's function while races are checked. Wraps `Promise.race` and `Promise.any`. */
  readonly races: { watched(name: "race" | "any", original: unknown): unknown } | undefined;
  /** Set in a job, whose model calls wait out an outage in place. */
  readonly job: UnrepeatableJob | undefined;

  constructor(handler?: Scope) {
    this.handler = this.request = handler;
    this.attempt = handler?.execution?.running;
    this.repeat = handler?.execution?.repeat;
    if (this.attempt?.permit?.work.deaths) this.permit = this.attempt.permit;
  }

  /** Present if the request is stored work that the executor runs. */
  get execution(): StoredExecution | undefined {
    return this.request?.execution;
  }

  /** Present if that work is a task. */
  get task(): RunningTask | undefined {
    return this.execution?.task;
  }

  /** The tenant on whose behalf the work is done, if any. */
  get tenant(): string | undefined {
    return namedTenant(this.chosenTenant ?? this.handler?.tenant);
  }

  /** The budgets, the cascade and the place in a chain of messages. 0 starts a new chain. */
  get lineage(): Heritage {
    return this.request?.lineage ?? 0;
  }

  /** The work's policy for waits. That of a node changes when its run's caller leaves. */
  get onWait(): OnWait {
    return (this.step ?? this.request)?.onWait ?? ON_WAIT.request;
  }

  /** True if the work has met a stated outage, which no later failure has ended. */
  get isInOutage(): boolean {
    return this.attempt?.last?.strays !== undefined;
  }

  /** Notes that the work has recorded an effect or got an answer, which ends its wait. */
  noteProgress(at = Date.now()): void {
    const { last, workEnd } = this.attempt ?? {};
    if (last && workEnd) workEnd.progressedAt = Math.max(workEnd.progressedAt ?? at, at);
  }

  with(changes: Partial<Omit<Work, Derived>>): Work {
    return Object.assign(new Work(), this, changes);
  }

  /** Runs code as this work, also after its awaits. */
  run<A extends unknown[], R>(code: (...args: A) => R, ...args: A): R {
    return store.run(this, code, ...args);
  }
}

/** The work of code that belongs to no execution. */
export const NO_WORK: Work = new Work();

/** The work that the running code belongs to. */
export function currentWork(): Work {
  return store.getStore() ?? NO_WORK;
}

/** Runs code on behalf of a tenant, or of none. Its messages and requests belong to that tenant. */
export function forTenant<T>(tenant: string | undefined, code: () => T): T {
  const work = currentWork();
  if (work.tenant === tenant) return code();
  return work.with({ chosenTenant: tenant ?? DEFAULT_TENANT }).run(code);
}

/** Awaits the outcome of a task or a run. The handler of a task gives up its slot meanwhile. */
export function waitingFor<T>(work: Work, outcome: Promise<T>, task?: string): Promise<T> {
  const { handler, permit } = work;
  const waited = handler?.execution?.waiting(outcome, task) ?? outcome;
  permit?.idleUntil(waited);
  return waited;
}

/** Maps the default tenant to undefined, which means no tenant. */
export function namedTenant(tenant: string | undefined): string | undefined {
  return tenant === DEFAULT_TENANT ? undefined : tenant;
}
