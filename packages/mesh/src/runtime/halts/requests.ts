import { hostname } from "node:os";
import { MeshError, type Agent, type Entity } from "@plexus/core";
import { validateText, parseTarget } from "./record.ts";
import type { HaltStore } from "./store.ts";
import type { Auditor } from "../auditor.ts";
import type { Halt, HaltTarget } from "../halts.ts";
import type { Logger } from "../../base/log.ts";

/** Options of {@link Mesh.halt}. */
export interface HaltOptions {
  /** The reason for the halt, which refused callers see in their error. */
  readonly reason?: string;
  /** Lets running work finish. By default, running work is canceled. */
  readonly finish?: boolean;
  /** The operator's name. Default: the principal of this process, or else its name and host. */
  readonly by?: string;
}

/** A contract, `"agent"`, `"agent.capability"`, or `"*"`: everything in the mesh. */
export type HaltSubject = Agent | Entity | string;

/** The services that a process needs to halt and resume agents. */
interface Operator {
  readonly name: string;
  readonly log: Logger;
  readonly trust: { readonly principal: { readonly name: string } } | undefined;
  readonly halting: HaltStore;
  readonly audit: Auditor | undefined;
}

const ACTIONS = {
  halts: { begin: "agent.halt", end: "agent.resume", noun: "halt" },
  pauses: { begin: "queue.pause", end: "queue.resume", noun: "pause" },
};

/** The operator's name: `by` if given, else the principal of this process, else its name and host. */
export function operatorName({ name, trust }: Operator, by: string | undefined): string {
  return validateText("Who", by ?? trust?.principal.name ?? `${name}@${hostname()}`);
}

/** See `mesh.halt()` and `mesh.queues.pause()`. */
export async function halt(
  operator: Operator,
  subject: HaltSubject,
  { reason, finish = false, by }: HaltOptions,
  list: keyof typeof ACTIONS = "halts",
): Promise<Halt> {
  const { log, halting, audit } = operator;
  const { begin, noun } = ACTIONS[list];
  const target = targetOf(subject);
  const made: Halt = {
    ...target,
    by: operatorName(operator, by),
    at: Date.now(),
    ...(reason === undefined ? {} : { reason: validateText("The reason", reason) }),
    ...(finish ? { finish } : {}),
  };
  await halting.change(list, (now) => [...now.filter((one) => !isSame(one, target)), made]);
  audit?.record({ action: begin, target: nameOf(target), details: { finish } });
  await keep(halting, log, `a restart of the broker may end this ${noun}`);
  return made;
}

/** See `mesh.resume()`. */
export async function resume(
  { log, halting, audit }: Operator,
  subject: HaltSubject,
  list: keyof typeof ACTIONS = "halts",
): Promise<Halt | undefined> {
  const { end, noun } = ACTIONS[list];
  const target = targetOf(subject);
  let ended: Halt | undefined;
  await halting.change(list, (now) => {
    ended = now.find((one) => isSame(one, target));
    return ended === undefined ? now : now.filter((one) => one !== ended);
  });
  if (ended) audit?.record({ action: end, target: nameOf(target) });
  if (ended) await keep(halting, log, `a restart of the broker may bring this ${noun} back`);
  return ended;
}

/** Copies the orders to disk. A failure is only logged, because the order is already in effect. */
export async function keep(halting: HaltStore, log: Logger, danger: string): Promise<void> {
  await halting.keep().catch((error: unknown) => {
    log.error({ err: error }, danger);
  });
}

export function targetOf(subject: HaltSubject): HaltTarget {
  const name = typeof subject === "object" ? subject?.name : subject;
  if (typeof name === "string") return parseTarget(name);
  const text =
    'Name what is meant: a contract, "agent", "agent.capability", or "*" for everything.';
  throw new MeshError("INVALID_INPUT", text);
}

export function nameOf({ agent = "*", capability }: HaltTarget): string {
  return capability === undefined ? agent : `${agent}.${capability}`;
}

function isSame(one: HaltTarget, other: HaltTarget): boolean {
  return one.agent === other.agent && one.capability === other.capability;
}
