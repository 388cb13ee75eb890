import { AsyncLocalStorage } from "node:async_hooks";
import { DEFAULT_TENANT, runningHandler, tracing } from "@plexus/core";
import { isSampled, traceIdOf } from "../base/traceparent.ts";
import type { RunningSpan, Scope } from "./scope/scope.ts";
import { idleUntil } from "./suspects/quarantine.ts";

export type { Context, TaskContext } from "../base/context.ts";
export { FREE_HOPS, Scope, type Handled, type Renewal } from "./scope/scope.ts";

const scopes = new AsyncLocalStorage<Scope | undefined>();

/** The scope of the handler that is running, if one is. */
export function currentScope(): Scope | undefined {
  return scopes.getStore();
}

/** Holds the current span. Created lazily, by the first span that is not a handler's own. */
let spans: AsyncLocalStorage<{ span: RunningSpan; scope: Scope | undefined }> | undefined;

export function runInSpan<T>(span: RunningSpan, work: () => T): T {
  const scope = currentScope();
  if (scope?.span === span) return work();
  return (spans ??= new AsyncLocalStorage()).run({ span, scope }, work);
}

/** The innermost open span of the running code. Work that outlives its span, such as a timer, no longer belongs to that span. */
export function currentSpan(scope: Scope | undefined): RunningSpan | undefined {
  const inner = spans?.getStore();
  return inner && inner.scope === scope && !inner.span.ended ? inner.span : scope?.span;
}

/** The traceparent for a message that is sent now, or undefined if the message starts a new trace. */
export function outgoingTrace(scope: Scope | undefined): string | undefined {
  return (currentSpan(scope) ?? scope)?.traceparent;
}

/** {@link Scope.waiting} of the handler that is running, if one is. */
export function waitingFor<T>(outcome: Promise<T>, task?: string): Promise<T> {
  return idleUntil(currentScope()?.waiting(outcome, task) ?? outcome);
}

runningHandler.identity = currentScope;
runningHandler.scope = () => (currentScope()?.ended ? undefined : currentScope());
runningHandler.ledger = () => currentScope()?.ledger;
runningHandler.waiting = waitingFor;
runningHandler.warnOfAttempts = (text) => currentScope()?.statedAttempts?.warn(text);
runningHandler.heldLimits = () => currentScope()?.heldLimits() ?? [];
runningHandler.followsRun = async (graph) => currentScope()?.addCancelLink(`run-${graph}`);

tracing.sampled = () => {
  const traceparent = currentSpan(currentScope())?.traceparent;
  return traceparent && isSampled(traceparent) ? traceparent : undefined;
};

tracing.origin = () => {
  const scope = currentScope();
  const traceparent = outgoingTrace(scope);
  return {
    ...tracing.step(),
    ...(traceparent && { trace: traceIdOf(traceparent) }),
    ...(scope && { handled: scope.id }),
  };
};

/** Holds a tenant that overrides the handler's, as in a gateway's call or a resumed run's node. Created lazily. */
let chosen: AsyncLocalStorage<{ tenant: string | undefined; scope: Scope | undefined }> | undefined;

/** The tenant on whose behalf the running code works, if any. */
export function currentTenant(): string | undefined {
  const scope = currentScope();
  const inner = chosen?.getStore();
  return namedTenant(inner && inner.scope === scope ? inner.tenant : scope?.tenant);
}

/** The owner to store with what the running code makes: its tenant, or else the default tenant. */
export function owningTenant(): string {
  return currentTenant() ?? DEFAULT_TENANT;
}

/** True if the running code may list a record of this owner. Work without a tenant sees all. */
export function mayList(owner: string | undefined): boolean {
  return currentTenant() === undefined || owner === currentTenant();
}

/** Like {@link mayList}, for a record that the code names. Those of 0.9.0 have no known owner. */
export function mayName(owner: string | undefined): boolean {
  return owner === undefined || mayList(owner);
}

/** Maps the default tenant to undefined, which means no tenant. */
export function namedTenant(tenant: string | undefined): string | undefined {
  return tenant === DEFAULT_TENANT ? undefined : tenant;
}

runningHandler.tenant = currentTenant;
runningHandler.forTenant = (tenant, work) =>
  currentTenant() === tenant
    ? work()
    : (chosen ??= new AsyncLocalStorage()).run({ tenant, scope: currentScope() }, work);

/** Runs a handler inside its scope. */
export function runInScope<A extends unknown[], R>(
  scope: Scope | undefined,
  run: (...args: A) => R,
  ...args: A
): R {
  scope?.begin();
  return scopes.run(scope, run, ...args);
}

/** Runs work that follows a handler inside the handler's scope, without restarting the handler's time. */
export function resumeInScope<R>(scope: Scope, run: () => R): R {
  return scopes.run(scope, run);
}
