import type { Arrived } from "../../data/partitions/command.ts";
import {
  MeshError,
  decodeCopy,
  isMeshError,
  isSameInput,
  quote,
  sleep,
  toMeshError,
  ON_WAIT,
  Scope,
  isThenable,
  type WorkOutcome,
  type RecordedEvent,
} from "@plexus/core";
import { isRefusal } from "../../runtime/retry-until-decided.ts";
import { giveWayToAbleOwner } from "./able-owner.ts";
import type { ActiveKey, KeyContext } from "./active-key.ts";
import { SlowCommand, type CommandResult } from "./slow-command.ts";
import { noteRepeat } from "../../runtime/repeats.ts";
import { warnOfVaryingInput } from "../../base/varying-values.ts";
import { nowMs } from "../../base/clock.ts";
import { CommandContext, type EntityContext } from "./command-context.ts";

import type { CommandRecord, Outcome } from "../../data/partitions/record.ts";
import { isMoved, moved } from "../../data/partitions/partition-log.ts";
import type { InFlight } from "../../data/partitions/in-flight.ts";
import { isUnknownField, parseInput } from "../../base/dropped-fields.ts";
import type { CommandLetters } from "./command-letters.ts";
import type { OpenCommand } from "./postponed-commands.ts";
import type { StatedCommands } from "./stated-commands.ts";
import {
  Postponed,
  CommandItem,
  type Admission,
  type CallHandler,
  type CommandExecutor,
} from "./command-item.ts";
import { orCanceled } from "../../runtime/executor/execution.ts";
import { runInScope } from "../../runtime/handler-context.ts";

/** A handler with its types erased. */
export type CommandHandler = (input: unknown, context: EntityContext) => unknown;

/** The partition state that executing a command needs. */
export interface ExecutionContext extends KeyContext {
  readonly handlers: ReadonlyMap<string, CommandHandler>;
  readonly letters: CommandLetters;
  readonly executor: CommandExecutor;
  readonly stated: StatedCommands;
  /** The long-running commands, which continue here even if the partition moves. */
  readonly slow: Map<InFlight, SlowCommand>;
  /** Set while the broker refuses to store the record of a durable command that has run. */
  unrecorded: { readonly key: string; readonly refusal: MeshError } | undefined;
}

const REFUSED_PAUSE_MS = 500;
const HUNG_MS = 500; // a handler that ran for less than this before its caller's deadline does not count as hung
const DEADLINE_LAG_MS = 100; // a caller's cancel message arrives slightly before its deadline passes here

/**
 * Executes and records a command, unless it is already recorded. A direct command that fails, or emits no events, leaves no record. A
 * durable command is retried, or rejects with {@link Postponed}, and its outcome is always recorded.
 */
export async function executeOnce(
  context: ExecutionContext,
  active: ActiveKey,
  arrived: Arrived,
  execution: InFlight,
  admission?: Admission,
): Promise<Outcome> {
  const { command } = arrived;
  let known: CommandRecord | undefined;
  if (active.remembers(command.id)) known = await active.recorded(command.id);
  else if (command.isStated || !command.input) known = await context.stated.find(active, command);
  if (known) {
    if (isSameInput(known.print, command.print)) return known.outcome;
    const text = `Key ${quote(active.key)} of ${context.entity} has executed a command ${quote(command.id)} with another input. Give this input another id.`;
    const details = { id: command.id, key: active.key };
    return { error: new MeshError("CONFLICT", text, { retryable: false, details }).toJSON() };
  }
  if (command.input === undefined) {
    const text = `No command ${command.id} of ${context.entity} ${active.key} is remembered.`;
    return { error: new MeshError("NO_TASK", text).toJSON() };
  }
  if (command.isStated) {
    // The lease may have lapsed, or a handover begun, while the id was being announced.
    await context.confirmed();
    context.stopping.throwIfAborted();
  }
  const inherited = active.takeHandoverOutcome(command.id, arrived.envelope.id);
  if (inherited && "record" in inherited) return answerOf(inherited);
  if (inherited) noteRepeat(context.host.services.runtime, context.entity, inherited.repeat);
  const run = new CommandRun(context, active, arrived, execution);
  run.wasInterrupted = inherited !== undefined;
  try {
    const outcome = await (isDurable(arrived)
      ? new CommandItem(run, arrived, admission).untilRecorded()
      : run.record(await run.handleDirect()));
    // The new owner also has the caller's request, so answer only if this process still owns the partition.
    if (context.slow.has(execution)) context.journal.assertOwned();
    return outcome;
  } catch (error) {
    const hasMoved = !context.owned() || isMoved(error);
    if (hasMoved || error instanceof Postponed)
      await context.slow.get(execution)?.handOver(run.handover);
    throw error;
  } finally {
    context.slow.get(execution)?.end();
    context.slow.delete(execution);
  }
}

/** Calls the handler of a direct or durable command, and records its outcome. */
class CommandRun {
  readonly context: ExecutionContext;
  readonly active: ActiveKey;
  /** The next owner gets this if the partition has moved by the time the command ends. */
  handover: Parameters<SlowCommand["handOver"]>[0] = "left";
  /** False if this host's contract has refused the command. */
  began = false;
  /** True if a former owner of the key has begun this command. */
  wasInterrupted = false;
  readonly #arrived: Arrived;
  readonly #execution: InFlight;
  /** The context of the latest call of the handler, with its events and their state. */
  #folded: CommandContext | undefined;
  #left: MeshError | undefined;

  constructor(context: ExecutionContext, active: ActiveKey, arrived: Arrived, execution: InFlight) {
    this.context = context;
    this.active = active;
    this.#arrived = arrived;
    this.#execution = execution;
  }

  get hasLeft(): boolean {
    return this.#leftFor !== undefined;
  }

  throwIfLeft(): void {
    const reason = this.#leftFor;
    if (reason === undefined) return;
    this.handover = isMoved(reason) ? "drain_timeout" : "halted";
    throw reason;
  }

  leave(reason: MeshError): void {
    this.#left ??= reason;
    this.#execution.cancel(reason);
  }

  /** Set once a move of the partition or a halt has canceled the command. */
  get #leftFor(): MeshError | undefined {
    const { canceled } = this.#execution;
    return isMoved(canceled) || isMeshError(canceled, "HALTED") ? canceled : this.#left;
  }

  /** Rejects only if the handler was stopped by a loss of ownership or by a halt. */
  async handleDirect(): Promise<WorkOutcome> {
    const { host, entity, partition } = this.context;
    const { command, envelope, renewal, key, name } = this.#arrived;
    const startedMs = nowMs();
    const { deadlineMs } = this.#execution;
    const terms = { deadlineMs, onWait: ON_WAIT.request, agent: entity, id: command.id, renewal };
    const scope = new Scope(envelope, terms);
    const outcome = await this.handle(scope, callDirectly);
    scope.end();
    if (!scope.canceled) scope.moveDeadline(Infinity);
    if (!("error" in outcome)) return outcome;
    this.throwIfLeft();
    // The caller sends the command again, until the partition has moved to the able host.
    const mayFitOthers = !this.began && isUnknownField(outcome.error);
    if (mayFitOthers && (await giveWayToAbleOwner(host, this.#arrived)))
      return { error: moved(this.context) };
    const now = nowMs();
    const hangs = scope.canceled !== undefined && now - startedMs >= HUNG_MS;
    if (hangs && now >= scope.deadlineMs - DEADLINE_LAG_MS) {
      const error = new MeshError("TIMEOUT", `${name} did not end in time.`);
      host.failedAt({ key, partition }, name, error, startedMs);
    }
    return outcome;
  }

  /** Parses the input and calls the handler. Meanwhile the partition can cancel it, and marks it if it is slow. */
  handle(scope: Scope, call: CallHandler): WorkOutcome | Promise<WorkOutcome> {
    const { context, active } = this;
    const { command, name } = this.#arrived;
    const execution = this.#execution;
    const slow = (): void => {
      if (context.slow.has(execution)) return;
      context.slow.set(execution, new SlowCommand(context, active, command.id, name));
    };
    execution.watched = { sinceMs: nowMs(), slow };
    execution.scope = scope;
    const ended = (outcome: WorkOutcome): WorkOutcome => {
      execution.scope = execution.watched = undefined;
      return outcome;
    };
    const ending = this.#call(scope, call);
    return ending instanceof Promise ? ending.then(ended) : ended(ending);
  }

  #call(scope: Scope, call: CallHandler): WorkOutcome | Promise<WorkOutcome> {
    const { host, handlers, log, journal } = this.context;
    const { contract } = host;
    const { name, command, envelope } = this.#arrived;
    try {
      const refusal = this.#execution.canceled ?? host.services.runtime.halts.stopCascade(scope);
      if (refusal) throw refusal;
      const spec = Object.hasOwn(contract.commands, name) ? contract.commands[name] : undefined;
      const handler = handlers.get(name);
      if (spec === undefined || handler === undefined) {
        throw new MeshError("NO_CAPABILITY", `Entity ${contract.name} has no command ${name}.`);
      }
      if (scope.deadlineMs <= nowMs()) {
        throw new MeshError("DEADLINE_EXCEEDED", `${name}: the deadline passed before its turn.`);
      }
      const given = command.input && decodeCopy(command.input);
      const parsing = { owner: contract.name, name, schema: spec.input, given };
      const input = parseInput(host.services.runtime.log, parsing, envelope.contentType);
      if (scope.durable) {
        const copy = () => command.input && decodeCopy(command.input);
        warnOfVaryingInput(host.services.runtime.log, `${contract.name}.${name}`, spec.input, copy);
      }
      const traced = host.services.runtime.spans?.around(handler, scope, "command", contract, name);
      this.began = true;
      this.#folded = new CommandContext(scope, log, contract, this.active, journal.maxPayload);
      return call(traced ?? handler, input, this.#folded);
    } catch (thrown) {
      return { error: toMeshError(thrown) };
    }
  }

  record(ended: WorkOutcome): Outcome | Promise<Outcome> {
    const { context, active } = this;
    const arrived = this.#arrived;
    const failed = "error" in ended;
    const { events, state } = failed ? { events: [], state: active.state } : this.#folded!;
    const outcome = failed ? { error: ended.error.toJSON() } : { output: ended.value };
    const result = resultOf(active, arrived, events, outcome);
    if (this.#execution.canceled === undefined) this.handover = result;
    if (!result.recorded) return answerOf(result);
    const once = () => record(context, active, arrived, result, state);
    return isDurable(arrived) ? untilTaken(context, active.key, once) : once();
  }
}

/** Calls the handler of a direct command, which has no records. It is not awaited after a cancel. */
const callDirectly: CallHandler = (handler, input, context) => {
  const { scope } = context;
  const returned = (value: unknown) => (scope.broken ? { error: scope.broken } : { value });
  const threw = (thrown: unknown) => {
    const own = isMeshError(thrown) ? thrown : (scope.canceled ?? toMeshError(thrown));
    return { error: scope.broken ?? own };
  };
  try {
    const result = runInScope(scope, handler, input, context);
    return isThenable(result) ? orCanceled(scope, result).then(returned, threw) : returned(result);
  } catch (thrown) {
    return threw(thrown);
  }
};

function isDurable(arrived: Arrived): arrived is OpenCommand {
  return arrived.sequence !== undefined;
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

/** Makes a durable command whose outcome cannot be recorded a dead letter. */
async function recordFailure(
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
