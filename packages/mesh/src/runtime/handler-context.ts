import {
  DEFAULT_TENANT,
  StoredRequest,
  Work,
  currentWork,
  type EffectKey,
  type EffectOptions,
  type Ledger,
  type RunningSpan,
  type Scope,
} from "@plexus/core";
import type { TaskContext } from "../base/context.ts";
import type { Logger } from "../base/log.ts";

export type { Context, TaskContext } from "../base/context.ts";

/** The argument through which a handler sees its scope. Each kind of handler adds its own members. */
export class HandlerContext implements Omit<TaskContext, "emit" | "sleep"> {
  readonly scope: Scope;
  readonly #log: Logger;

  constructor(scope: Scope, log: Logger) {
    this.scope = scope;
    this.#log = log;
  }

  get id(): string {
    return this.scope.id;
  }

  get sender(): string {
    return this.scope.sender;
  }

  get principal(): string | undefined {
    return this.scope.principal;
  }

  get signal(): AbortSignal {
    return this.scope.signal;
  }

  get timeLeftMs(): number | undefined {
    return this.scope.timeLeftMs;
  }

  get traceId(): string {
    return this.scope.traceId;
  }

  get log(): Logger {
    return logOf(this.scope, this.#log);
  }

  get attempt(): number {
    const { execution } = this.scope;
    execution?.noteAttemptRead("context.attempt");
    return execution?.attempt ?? 1;
  }

  progress(_fraction: number, _note?: string): void {
    // Only a task has callers that follow its progress.
  }

  effect<T>(
    key: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T> {
    return this.scope.effect(key, run, options, () => this.workId);
  }

  /** Begins the idempotency keys of effects that are not recorded. */
  protected get workId(): string {
    return this.id;
  }
}

/** A logger whose lines name the handled message and its trace. */
export function logOf({ id, traceId }: Scope, log: Logger): Logger {
  return log.child({ id, trace: traceId });
}

/** The ledger of the task that the work serves, also from inside a run that the task executes. */
export function ledgerOf({ request }: Pick<Work, "request">): Ledger | undefined {
  return request instanceof StoredRequest
    ? ledgerOf({ request: request.outer })
    : request?.execution?.task?.ledger;
}

export function runInSpan<T>(span: RunningSpan, code: () => T): T {
  const work = currentWork();
  return work.handler?.span === span ? code() : work.with({ span }).run(code);
}

/** The owner to store with what the work makes: its tenant, or else the default tenant. */
export function owningTenant(work: Work): string {
  return work.tenant ?? DEFAULT_TENANT;
}

/** True if the work may list a record of this owner. Work without a tenant sees all. */
export function mayList({ tenant }: Work, owner: string | undefined): boolean {
  return tenant === undefined || owner === tenant;
}

/** Like {@link mayList}, for a record that the code names. Those of 0.9.0 have no known owner. */
export function mayName(work: Work, owner: string | undefined): boolean {
  return owner === undefined || mayList(work, owner);
}

/** Runs a handler inside its scope, as new work. */
export function runInScope<A extends unknown[], R>(
  scope: Scope,
  run: (...args: A) => R,
  ...args: A
): R {
  scope.begin();
  return new Work(scope).run(run, ...args);
}
