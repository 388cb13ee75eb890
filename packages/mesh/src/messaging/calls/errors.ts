import { MeshError, canceledError, didYouMean } from "@plexus/core";
import { lackingRight } from "../../transport/connection/permission-probe.ts";
import { whyGone } from "../../runtime/control/stopped-hosts.ts";
import type { Route } from "./route.ts";

/** The `reason` under which a retry after a loss is counted. */
export const LOST_REASONS = {
  instance: "agent_lost",
  request: "request_lost",
  connection: "reconnect",
} as const;

/** The error for a request that was lost, or whose instance or connection went away, before it was answered. */
export function lostError(
  { agent, name }: Route,
  why: "instance" | "request" | "connection",
  target: string | undefined,
): MeshError {
  const what = `${agent}.${name}`;
  if (why === "connection") {
    const text = `${what}: the connection to the broker broke before the answer came; it may have run.`;
    return new MeshError("NOT_CONNECTED", text, { retryable: false });
  }
  const text =
    why === "instance"
      ? `${what}: instance ${target} vanished before it answered.`
      : `${what}: the request to ${target}, or its answer, was lost on the way.`;
  return new MeshError("AGENT_LOST", text);
}

/** Reports why a call found no instance. A missing permission takes precedence, because starting a host would not help then. */
export function whyUnsent(
  route: Route,
  last: MeshError | undefined,
  report: (why: MeshError) => void,
): void {
  const { directory, link, subjects } = route.runtime;
  const why = last ?? noInstance(route);
  const gone = why.code === "NO_AGENT" && directory.departed.has(route.agent);
  if (last || !(link.refusals.role || gone)) return report(why);
  const subject = subjects.rpcInstance(route.agent, route.name, "none");
  void Promise.all([
    link.refusals.role && lackingRight(link, subject),
    gone ? whyGone(route.runtime, route.agent) : undefined,
  ]).then(([refusal, obstacle]) => report(refusal ?? obstacle ?? why));
}

/** The error that explains why no instance is available for a call. */
export function noInstance({ agent, name, runtime }: Route): MeshError {
  const { directory, subjects } = runtime;
  if (directory.has(agent)) {
    const meant = didYouMean(name, directory.offeredBy(agent));
    const text = `No live instance of agent ${agent} offers ${name}.${meant}`;
    return new MeshError("NO_CAPABILITY", text);
  }
  const { blindness } = directory;
  if (blindness) {
    const text = `No instance of agent ${agent} can be found. ${blindness.message}`;
    return new MeshError("NO_AGENT", text, { cause: blindness });
  }
  const text = directory.remembers(agent)
    ? `Every instance of agent ${agent} has left mesh ${subjects.mesh}.`
    : `No live instance of agent ${agent} is in mesh ${subjects.mesh}.${didYouMean(agent, directory.agents())}`;
  return new MeshError("NO_AGENT", `${text} Start one, or wait with mesh.agents.waitFor().`);
}

/** The error of a call that its caller has given up. */
export function canceledCall({ agent, name }: Route, reason: unknown): MeshError {
  const text = reason instanceof Error ? reason.message : "the caller gave up";
  return canceledError(`${agent}.${name} was canceled: ${text}.`, { cause: reason });
}

/** The error for a call that timed out while the broker was unreachable. */
export function noBrokerError({ agent, name }: Route, waitedMs: number): MeshError {
  return new MeshError(
    "NOT_CONNECTED",
    `${agent}.${name}: no broker for ${waitedMs} ms; it was not sent.`,
  );
}

/** Checks the broker shortly before a call's timeout, until the returned function is called. */
export function watchBroker({ runtime }: Route, timeoutMs: number): () => void {
  const watch = runtime.quorum.watch(timeoutMs);
  return () => watch[Symbol.dispose]();
}

/** The timeout of a call. Only an idempotent call may be made again after a broker's outage. */
export function unanswered(route: Route, waitedMs: number, isHurried: boolean): MeshError {
  const { agent, name, capability, runtime } = route;
  const why = isHurried ? ": the handler that calls it has no more time" : "";
  const text = `${agent}.${name} did not answer within ${waitedMs} ms${why}.`;
  return runtime.quorum.timeoutError(text, capability.idempotent === true);
}
