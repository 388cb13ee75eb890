import { DEFAULT_TENANT, StoredRequest, Work, currentWork, type RunningSpan } from "@plexus/core";
import type { Logger } from "../base/log.ts";
import { Scope } from "./scope/scope.ts";

export type { Context, TaskContext } from "../base/context.ts";
export { FREE_HOPS, Scope, type Handled, type Renewal } from "./scope/scope.ts";

const nothing = (): void => undefined;
/** A no-op logger, for a scope that is never passed to a handler. */
const NO_LOG: Logger = {
  debug: nothing,
  info: nothing,
  warn: nothing,
  error: nothing,
  child: () => NO_LOG,
};

/** The scope of the handler that is running, or of the request that a run or a turn has stored. */
export function scopeOf({ request }: Pick<Work, "request">): Scope | undefined {
  const scope =
    request instanceof StoredRequest ? (request.scope ??= endedScope(request)) : request;
  return scope as Scope | undefined;
}

/** The ledger of the task that the work serves, also from inside a run that the task executes. */
export function ledgerOf({ request }: Pick<Work, "request">): Scope["ledger"] {
  return request instanceof StoredRequest
    ? ledgerOf({ request: request.outer })
    : scopeOf({ request })?.ledger;
}

function endedScope(request: StoredRequest): Scope {
  const { id, traceparent: trace, lineage } = request;
  const { sender = "", principal, agent } = scopeOf({ request: request.outer }) ?? {};
  const scope = new Scope({ id, sender, principal, trace, lineage, depth: 0 }, Infinity, NO_LOG);
  scope.ended = true;
  scope.agent = agent;
  scope.onWait = request.onWait;
  if (request.beganMs !== undefined) scope.begin(request.beganMs);
  if (request.waitedForModel) scope.renew();
  if (request.sleptMs > 0) scope.slept(request.sleptMs);
  return scope;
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
