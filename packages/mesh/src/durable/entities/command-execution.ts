import type { Arrived } from "../../data/partitions/command.ts";
import {
  MeshError,
  decodePayload,
  isMeshError,
  isSameInput,
  nextAttempt,
  quote,
  resolveRetry,
  sleep,
  toMeshError,
  validate,
  type RecordedEvent,
} from "@plexus/core";
import { isRefusal } from "../../runtime/retry-until-decided.ts";
import type { ActiveKey, KeyContext } from "./active-key.ts";
import { SlowCommand, type CommandResult } from "./slow-command.ts";
import { noteRepeat } from "../../runtime/repeats.ts";
import { nowMs } from "../../base/clock.ts";
import { CommandScope, type EntityContext } from "./command-scope.ts";
import { isThenable, runInScope } from "../../runtime/handler-context.ts";

import type { Outcome } from "../../data/partitions/record.ts";
import { isMoved } from "../../data/partitions/partition-log.ts";
import type { Execution } from "../../data/partitions/in-flight.ts";
import { lacksField, warnOfDropped } from "../../base/dropped-fields.ts";
import { outsideSchema } from "../../base/schema-issues.ts";
import { orCanceled } from "../../runtime/deadline.ts";
import { giveWayToAbleOwner } from "./able-owner.ts";
import { isRejection, sendersId, type CommandLetters } from "./command-letters.ts";
import type { OpenCommand, Postponement } from "./postponed-commands.ts";

/** A handler with its types erased. */
export type CommandHandler = (input: unknown, context: EntityContext) => unknown;

/** The partition state that executing a command needs. */
export interface ExecutionContext extends KeyContext {
  readonly handlers: ReadonlyMap<string, CommandHandler>;
  readonly letters: CommandLetters;
  /** The long-running commands, which continue here even if the partition moves. */
  readonly slow: Map<Execution, SlowCommand>;
  /** Set while the broker refuses to store the record of a durable command that has run. */
  unrecorded: { readonly key: string; readonly refusal: MeshError } | undefined;
}

const RETRY = resolveRetry();
const OTHER_HOST_MS = 2_000;
const LEAVING_PAUSE_MS = 250;
const REFUSED_PAUSE_MS = 500;
const HUNG_MS = 500; // a handler that ran for less than this before its caller's deadline does not count as hung
const DEADLINE_LAG_MS = 100; // a caller's cancel message arrives slightly before its deadline passes here

/** Ends the execution of a durable command that has to wait, so that it holds neither its key nor its partition meanwhile. */
export class Postponed extends Error {
  readonly postponement: Postponement;

  constructor(postponement: Postponement) {
    super("The command is postponed.");
    this.postponement = postponement;
  }
}

/** A failed attempt. `began` is false if this host's contract has refused the command. */
interface Failure {
  readonly cause: MeshError;
  readonly began: boolean;
}

/**
 * Executes and records a command, unless it is already recorded. A direct command that fails, or emits no events, leaves no record. A
 * durable command is retried, or rejects with {@link Postponed}, and its outcome is always recorded.
 */
export async function executeOnce(
  context: ExecutionContext,
  active: ActiveKey,
  arrived: Arrived,
  execution: Execution,
): Promise<Outcome> {
  const { command } = arrived;
  if (active.remembers(command.id)) {
    const known = await active.recorded(command.id);
    if (isSameInput(known.print, command.print)) return known.outcome;
    const text = `Key ${quote(active.key)} of ${context.entity} has executed a command ${quote(command.id)} with another input. Give this input another id.`;
    const details = { id: command.id, key: active.key };
    return { error: new MeshError("CONFLICT", text, { retryable: false, details }).toJSON() };
  }
  if (command.input === undefined) {
    const text = `No command ${command.id} of ${context.entity} ${active.key} is remembered.`;
    return { error: new MeshError("NO_TASK", text).toJSON() };
  }
  const inherited = active.takeHandoverOutcome(command.id, arrived.envelope.id);
  if (inherited && "record" in inherited) return answerOf(inherited);
  if (inherited) noteRepeat(context.host.services.runtime, context.entity, inherited.repeat);
  const ending: Ending = { is: "left" };
  try {
    const outcome = await attempts(context, active, arrived, execution, ending);
    // The new owner also has the caller's request, so answer only if this process still owns the partition.
    if (context.slow.has(execution)) context.journal.assertOwned();
    return outcome;
  } catch (error) {
    const hasMoved = !context.owned() || isMoved(error);
    if (hasMoved || error instanceof Postponed)
      await context.slow.get(execution)?.handOver(ending.is);
    throw error;
  } finally {
    context.slow.get(execution)?.end();
    context.slow.delete(execution);
  }
}

/** The outcome to hand to the next owner if the partition has moved by the time the command ends. */
interface Ending {
  is: Parameters<SlowCommand["handOver"]>[0];
}

async function attempts(
  context: ExecutionContext,
  active: ActiveKey,
  arrived: Arrived,
  execution: Execution,
  ending: Ending,
): Promise<Outcome> {
  const { command, name } = arrived;
  const durable = isDurable(arrived) ? arrived : undefined;
  const id = durable ? sendersId(command.id) : command.id;
  const slow = (): void => {
    if (context.slow.has(execution)) return;
    context.slow.set(execution, new SlowCommand(context, active, command.id, name));
  };
  for (let attempt = durable?.postponed?.attempt ?? 1; ;) {
    const { deadlineMs } = execution;
    const startedMs = nowMs();
    const scope = new CommandScope(active, id, arrived.envelope, deadlineMs, context.log);
    scope.agent = context.entity;
    if (durable) scope.durable = scope.unattended = true;
    scope.renewable(arrived.renewal);
    execution.watched = { sinceMs: startedMs, slow };
    const handled = await handle(context, scope, arrived, execution).catch((error: unknown) => {
      ending.is = isMoved(error) ? "drain_timeout" : "halted";
      throw error;
    });
    const failed = "cause" in handled;
    if (failed && durable) {
      const place = { key: active.key, partition: context.partition };
      // A failure uses up no attempt while the partition is about to leave a failing owner.
      const next = context.host.failedAt(place, name, handled.cause, startedMs)
        ? { attempt, delayMs: LEAVING_PAUSE_MS }
        : await afterFailure(context, durable, handled, attempt);
      if (next) {
        ({ attempt } = next);
        await sleep(next.delayMs, context.stopping); // rejects once the partition has moved
        continue;
      }
    }
    const outcome = failed ? { error: handled.cause.toJSON() } : handled;
    const result = resultOf(active, arrived, failed ? [] : scope.events, outcome);
    if (execution.canceled === undefined) ending.is = result;
    if (!result.recorded) return answerOf(result);
    const once = () =>
      record(context, active, arrived, result, failed ? active.state : scope.state);
    return durable ? untilTaken(context, active.key, once) : once();
  }
}

/** Returns the next attempt of a failed durable command, or throws {@link Postponed}, or stores its dead letter and returns undefined. */
async function afterFailure(
  { host, letters }: ExecutionContext,
  command: OpenCommand,
  { cause, began }: Failure,
  attempt: number,
): Promise<{ attempt: number; delayMs: number } | undefined> {
  const { postponed: last } = command;
  if (!began && (await giveWayToAbleOwner(host, command))) {
    const refusals = last?.refusals ?? { postponed: 1, since: Date.now() };
    throw new Postponed({ cause, attempt, refusals, waitsFor: "host", delayMs: OTHER_HOST_MS });
  }
  const history = last ? [{ code: last.cause.code, ...last.refusals }] : [];
  const leftMs = cause.code === "HALTED" ? Number.MAX_SAFE_INTEGER : Infinity; // a halt may last longer than a day
  // A plain error is not retried, because handlers throw one to refuse a command.
  const next = nextAttempt({ error: cause, accident: false, attempt, history }, leftMs, RETRY);
  if (next?.refusals) throw new Postponed({ ...next, cause });
  if (!next && !(began && isRejection(cause))) await letters.store(command, cause, attempt);
  return next;
}

function isDurable(arrived: Arrived): arrived is OpenCommand {
  return arrived.sequence !== undefined;
}

/** Runs the handler and returns its outcome. Rejects only if the handler was stopped by a loss of ownership or by a halt. */
async function handle(
  context: ExecutionContext,
  scope: CommandScope,
  { key, name, command }: Arrived,
  execution: Execution,
): Promise<{ readonly output: unknown } | Failure> {
  const { host, handlers, partition } = context;
  const { contract } = host;
  const startedMs = nowMs();
  let began = false;
  const done = scope.unattended
    ? host.services.runtime.metrics.work.running("command", contract.name)
    : undefined;
  execution.scope = scope;
  try {
    if (execution.canceled) throw execution.canceled;
    const spec = Object.hasOwn(contract.commands, name) ? contract.commands[name] : undefined;
    const handler = handlers.get(name);
    if (spec === undefined || handler === undefined) {
      throw new MeshError("NO_CAPABILITY", `Entity ${contract.name} has no command ${name}.`);
    }
    if (scope.deadlineMs <= nowMs()) {
      throw new MeshError("DEADLINE_EXCEEDED", `${name}: the deadline passed before its turn.`);
    }
    const given = command.input && decodePayload(command.input);
    const parsed = validate(spec.input, given);
    if (!parsed.success) throw outsideSchema(`${contract.name}.${name}`, parsed.error);
    if (lacksField(given, parsed.data)) {
      const parsing = { owner: contract.name, name, schema: spec.input, given };
      warnOfDropped(host.services.runtime.log, parsing, parsed.data);
    }
    const traced = host.services.runtime.spans?.around(handler, scope, "command", contract, name);
    began = true;
    const result = runInScope(scope, traced ?? handler, parsed.data, scope);
    return { output: isThenable(result) ? await orCanceled(scope, result) : result };
  } catch (thrown) {
    const { canceled } = execution;
    if (isMoved(canceled) || isMeshError(canceled, "HALTED")) throw canceled;
    const now = nowMs();
    const hangs = scope.canceled !== undefined && now - startedMs >= HUNG_MS;
    if (hangs && now >= scope.deadlineMs - DEADLINE_LAG_MS) {
      const error = new MeshError("TIMEOUT", `${name} did not end in time.`);
      host.failedAt({ key, partition }, name, error, startedMs);
    }
    const cause = scope.canceled && !isMeshError(thrown) ? scope.canceled : toMeshError(thrown);
    return { cause, began };
  } finally {
    done?.();
    scope.ended = true;
    execution.scope = undefined;
    execution.watched = undefined;
  }
}

/** Retries recording a durable command until the broker has room and permits it. The handler does not run again. */
async function untilTaken(
  context: ExecutionContext,
  key: string,
  write: () => Promise<Outcome>,
): Promise<Outcome> {
  const { entity, partition, log, stopping } = context;
  try {
    for (;;) {
      try {
        return await write();
      } catch (err) {
        if (!isRefusal(err)) throw err;
        if (!context.unrecorded)
          log.error(
            { err, entity, partition },
            "durable commands wait: the broker refuses to record one",
          );
        context.unrecorded = { key, refusal: err };
      }
      await sleep(REFUSED_PAUSE_MS, stopping);
    }
  } finally {
    context.unrecorded = undefined;
  }
}

async function record(
  context: ExecutionContext,
  active: ActiveKey,
  arrived: Arrived,
  result: CommandResult,
  state: unknown,
): Promise<Outcome> {
  const durable = isDurable(arrived);
  try {
    await active.append(result.record, state, arrived.envelope.trace);
    return result.record.outcome;
  } catch (cause) {
    if (isMoved(cause) || isMeshError(cause, "FORGOTTEN") || (durable && isRefusal(cause)))
      throw cause;
    const { code, message, details } = toMeshError(cause); // the record cannot be encoded, or is too large
    const error = new MeshError(code, `It cannot be recorded: ${message}`, { details });
    return durable ? recordFailure(context, active, arrived, error) : { error: error.toJSON() };
  }
}

/** Records that a durable command has ended without being executed, and makes it a dead letter. */
export async function recordFailure(
  { letters }: ExecutionContext,
  active: ActiveKey,
  arrived: OpenCommand,
  error: MeshError,
): Promise<Outcome> {
  await letters.store(arrived, error, 1);
  const outcome = { error: error.toJSON() };
  const result = resultOf(active, arrived, [], outcome);
  await active.append(result.record, active.state, arrived.envelope.trace);
  return outcome;
}

function answerOf({ record: { outcome }, recorded }: CommandResult): Outcome {
  return recorded || "error" in outcome ? outcome : { ...outcome, wasRead: true };
}

function resultOf(
  { key, version: previous }: ActiveKey,
  { command: { id, print }, name: command, sequence: durable }: Arrived,
  events: readonly RecordedEvent[],
  outcome: Outcome,
): CommandResult {
  const recorded = durable !== undefined || events.length > 0;
  return { record: { id, key, command, durable, print, previous, events, outcome }, recorded };
}
