import { hostname } from "node:os";
import { MeshError, type Agent, type Entity } from "@plexus/core";
import { demandText, parseTarget } from "./record.ts";
import type { Halting } from "./keeper.ts";
import type { Auditor } from "../runtime/auditor.ts";
import type { Halt, HaltTarget } from "../runtime/halts.ts";
import type { Logger } from "../base/log.ts";

/** Options of {@link Mesh.halt}. */
export interface HaltOptions {
  /** Told to those who are refused. */
  readonly reason?: string;
  /** Lets what runs come to its end; by default it is canceled. */
  readonly finish?: boolean;
  /** Who halts it. Default: the principal of this process, or else its name and host. */
  readonly by?: string;
}

/** A contract, `"agent"`, `"agent.capability"`, or `"*"`: everything in the mesh. */
export type HaltSubject = Agent | Entity | string;

/** What a process needs to halt and resume. */
interface Operator {
  readonly name: string;
  readonly log: Logger;
  readonly trust: { readonly principal: { readonly name: string } } | undefined;
  readonly halting: Halting;
  readonly audit: Auditor | undefined;
}

/** See `mesh.halt()`. */
export async function halt(
  { name, trust, log, halting, audit }: Operator,
  subject: HaltSubject,
  { reason, finish = false, by = trust?.principal.name ?? `${name}@${hostname()}` }: HaltOptions,
): Promise<Halt> {
  const target = targetOf(subject);
  const made: Halt = {
    ...target,
    by: demandText("Who", by),
    at: Date.now(),
    ...(reason === undefined ? {} : { reason: demandText("The reason", reason) }),
    ...(finish ? { finish } : {}),
  };
  await halting.change((now) => [...now.filter((one) => !isSame(one, target)), made]);
  audit?.record({ action: "agent.halt", target: nameOf(target), details: { finish } });
  await keep(halting, log, "a restart of the broker may end this halt");
  return made;
}

/** See `mesh.resume()`. */
export async function resume(
  { log, halting, audit }: Operator,
  subject: HaltSubject,
): Promise<Halt | undefined> {
  const target = targetOf(subject);
  let ended: Halt | undefined;
  await halting.change((now) => {
    ended = now.find((one) => isSame(one, target));
    return ended === undefined ? now : now.filter((one) => one !== ended);
  });
  if (ended) audit?.record({ action: "agent.resume", target: nameOf(target) });
  if (ended) await keep(halting, log, "a restart of the broker may bring this halt back");
  return ended;
}

/** It has its effect already. */
async function keep(halting: Halting, log: Logger, danger: string): Promise<void> {
  await halting.keep().catch((error: unknown) => {
    log.error({ err: error }, danger);
  });
}

function targetOf(subject: HaltSubject): HaltTarget {
  const name = typeof subject === "object" ? subject?.name : subject;
  if (typeof name === "string") return parseTarget(name);
  const text =
    'Name what is meant: a contract, "agent", "agent.capability", or "*" for everything.';
  throw new MeshError("INVALID_INPUT", text);
}

function nameOf({ agent = "*", capability }: HaltTarget): string {
  return capability === undefined ? agent : `${agent}.${capability}`;
}

function isSame(one: HaltTarget, other: HaltTarget): boolean {
  return one.agent === other.agent && one.capability === other.capability;
}
