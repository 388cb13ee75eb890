import {
  MeshError,
  ON_WAIT,
  decodeCopy,
  isMeshError,
  validate,
  Scope,
  type Entity,
  type ThreadCall,
  type ThreadKeeper,
} from "@plexus/core";
import { outsideSchema } from "../../base/schema-issues.ts";
import type { Arrived } from "../../data/partitions/command.ts";
import type { HostedPartition } from "../../data/partitions/hosted-partition.ts";
import { runInScope } from "../../runtime/handler-context.ts";
import type { StoredDelayedCommands } from "./delayed-commands.ts";
import type { ThreadRooms } from "./thread-rooms.ts";

interface CommandPartition extends HostedPartition {
  readonly rooms: ThreadRooms;
  readonly delayed: StoredDelayedCommands;
}

interface CommandBounds {
  readonly deadlineMs: number;
  readonly signal: AbortSignal;
  readonly owned: () => AbortSignal;
  /** Throws if the thread has moved while the command waited. */
  readonly assertServed: () => void;
}

/** Runs the handler of a thread's command, once there is memory for the thread. */
export async function runCommand(
  { host, entity, rooms, delayed }: CommandPartition,
  keeper: ThreadKeeper,
  arrived: Arrived,
  { deadlineMs, signal, owned, assertServed }: CommandBounds,
): Promise<unknown> {
  const { name, command, envelope } = arrived;
  const { handler, input } = parseCommand(host.contract, keeper, arrived);
  const { thread, ticket } = delayed.identify(envelope, command.id);
  const refusal = delayed.refusalOf({ thread, ticket });
  if (refusal) {
    delayed.end({ thread, ticket }, envelope);
    throw refusal;
  }
  const waiting = rooms.forCommand(envelope, keeper.memoryQueue?.(name, input), deadlineMs, signal);
  if (waiting) delayed.add(envelope, command.id, input);
  if (waiting) await waiting.then(assertServed);
  const { audit, spans } = host.services.runtime;
  let isResent = false;
  const call: ThreadCall = {
    thread,
    ticket,
    id: command.id,
    signal,
    owned: owned(),
    delayed,
    admit(until) {
      const admitted = host.admission.enter(until);
      if (admitted) delayed.add(envelope, command.id, input, true);
      return admitted;
    },
    keepDelayed() {
      isResent = true;
      delayed.add(envelope, command.id, input);
    },
    audit: audit && ((event) => audit.received(envelope, { ...event, target: entity })),
  };
  // A run's messages belong to the request that started the run, but may outlive that request.
  const terms = { deadlineMs: Infinity, onWait: ON_WAIT.submitted, agent: entity };
  const scope = new Scope(envelope, terms);
  scope.end();
  const traced = spans?.around(handler, scope, "run", host.contract, name);
  try {
    return await runInScope(scope, traced ?? handler, input, call);
  } catch (error) {
    // Without a ticket, the next call of a caller that has given up could not be told from this one.
    const hasGivenUp = !envelope.seq && isMeshError(signal.reason, "CANCELED");
    isResent = (signal.aborted && !hasGivenUp) || isMeshError(error, "FENCED");
    throw error;
  } finally {
    if (!isResent) delayed.end(call, envelope);
  }
}

/** Finds the handler of a thread's command, and parses its input. Throws `NO_CAPABILITY` or `INVALID_INPUT`. */
function parseCommand(
  contract: Entity,
  keeper: ThreadKeeper,
  { name, command }: Arrived,
): { handler: ThreadKeeper["handlers"][string]; input: unknown } {
  const spec = Object.hasOwn(contract.commands, name) ? contract.commands[name] : undefined;
  const handler = keeper.handlers[name];
  if (spec === undefined || handler === undefined) {
    throw new MeshError("NO_CAPABILITY", `${contract.name} has no command ${name}.`);
  }
  const parsed = validate(spec.input, command.input && decodeCopy(command.input));
  if (!parsed.success) throw outsideSchema(`${contract.name}.${name}`, parsed.error);
  return { handler, input: parsed.data };
}
