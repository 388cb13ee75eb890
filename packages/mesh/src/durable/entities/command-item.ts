import {
  countPause,
  patienceOf,
  commandRetry,
  sleep,
  handlerOnWait,
  isDoubtful,
  type WorkOutcome,
  type MeshError,
  type NextAttempt,
  type Permit,
  type StoredWork,
  type PastFailure,
  type AttemptFailure,
  type Envelope,
  type Patience,
  type Scope,
  type GateResult,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Outcome } from "../../data/partitions/record.ts";
import { giveWayToAbleOwner } from "./able-owner.ts";
import type { ActiveKey, KeyContext } from "./active-key.ts";
import { isRejection, sendersId, type CommandLetters } from "./command-letters.ts";
import type { OpenCommand, Postponement } from "./postponed-commands.ts";
import { Executor } from "../../runtime/executor/executor.ts";
import type { Begin, ItemFacts, WorkItem } from "../../runtime/executor/work-item.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { commandFailure, type CommandContext } from "./command-context.ts";
import { HELD_POLL_MS } from "../../base/failed-work.ts";

const OTHER_HOST_MS = 2_000;
/** A longer pause comes from a service's `Retry-After`, and must not hold up the partition. */
const MAX_HELD_MS = 2_000;
const LEAVING_PAUSE_MS = 250;

/** Ends the execution of a durable command that has to wait, so that it holds neither its key nor its partition meanwhile. */
export class Postponed extends Error {
  readonly postponement: Postponement;

  constructor(postponement: Postponement) {
    super("The command is postponed.");
    this.postponement = postponement;
  }
}

/** How the quarantine has admitted a durable command, before the command took its key's turn. */
export interface Admission extends StoredWork {
  readonly permit: Permit;
}

/** The execution of a command in its key's turn. */
interface Run {
  readonly context: KeyContext & {
    readonly letters: CommandLetters;
    readonly executor: CommandExecutor;
  };
  readonly active: ActiveKey;
  readonly began: boolean;
  readonly wasInterrupted: boolean;
  /** True once a move of the partition or a halt has canceled the command. */
  readonly hasLeft: boolean;
  handle(scope: Scope, call: CallHandler): WorkOutcome | Promise<WorkOutcome>;
  record(outcome: WorkOutcome): Outcome | Promise<Outcome>;
  leave(reason: MeshError): void;
  throwIfLeft(): void;
}

/** Calls a command's handler inside its scope. */
export type CallHandler = (
  handler: (input: unknown, context: CommandContext) => unknown,
  input: unknown,
  context: CommandContext,
) => WorkOutcome | Promise<WorkOutcome>;

export type CommandExecutor = Executor<CommandItem, Outcome | undefined>;

export function commandExecutor(runtime: Runtime, entity: string): CommandExecutor {
  return new Executor<CommandItem, Outcome | undefined>(runtime, {
    name: "command",
    owner: entity,
    halts: "capability",
    isStoppable: true,
    awaitsCanceled: false,
    gates: { claim: [(item) => item.recall()], read: [(item) => item.awaitOperator()] },
  });
}

/** A durable command in its key's turn. It keeps the turn between its attempts, unless it has to wait. */
export class CommandItem implements WorkItem<Outcome | undefined> {
  readonly holdsKey = true;
  /** An owner that has lost the partition still hands the outcome to the next one. */
  readonly released = false;
  permit: Permit | undefined;
  readonly #run: Run;
  readonly #command: OpenCommand;
  readonly #admission: Admission | undefined;
  #startedMs = 0;
  /** Set if an operator has discarded the command's doubtful dead letter. */
  #discarded: MeshError | undefined;

  constructor(run: Run, command: OpenCommand, admission: Admission | undefined) {
    this.#run = run;
    this.#command = command;
    this.#admission = admission;
    this.permit = admission?.permit;
  }

  get message(): Envelope {
    return this.#command.envelope;
  }

  get name(): string {
    return this.#command.name;
  }

  get attempt(): number {
    return this.#command.records.attempt;
  }

  get history(): readonly PastFailure[] {
    return this.#command.records.history;
  }

  get wasInterrupted(): boolean {
    return this.#run.wasInterrupted;
  }

  get loop(): WorkItem["loop"] {
    const { countReturn } = this.#command.records;
    return { name: `${this.#run.context.entity}.${this.name}`, countReturn };
  }

  /** Rejects with {@link Postponed}, or once the partition has moved or the command is halted. */
  async untilRecorded(): Promise<Outcome> {
    for (;;) {
      this.#run.throwIfLeft();
      const outcome = await this.#run.context.executor.execute(this);
      if (outcome) return outcome;
    }
  }

  recall(): Promise<void> | undefined {
    return this.#command.isInherited ? this.#command.records.recall() : undefined;
  }

  /** Keeps the command from running while it is a doubtful dead letter. */
  awaitOperator(): Promise<GateResult> | undefined {
    return this.#run.context.letters.decision(this.#command)?.then((decision) => {
      if (decision?.is === "pending") throw this.#held(decision.cause);
      return decision && { error: (this.#discarded = decision.cause), final: true };
    });
  }

  facts(error?: MeshError): ItemFacts {
    const { entity } = this.#run.context;
    const { name, command, postponed } = this.#command;
    return {
      handler: `${entity}.${name}`,
      title: `command ${command.id} of ${entity}.${name}`,
      fields: { entity, command: name, id: command.id },
      isPersonal: this.#run.active.encrypts,
      waitedFor: postponed?.waitsFor,
      patience: this.#patience,
      leftMs: error?.code === "HALTED" ? Number.MAX_SAFE_INTEGER : Infinity, // a halt may outlast a day
    };
  }

  deathCount(): StoredWork | undefined {
    return this.#admission;
  }

  run(begin: Begin): WorkOutcome | Promise<WorkOutcome> {
    const { context, active } = this.#run;
    const { envelope, command, records } = this.#command;
    const personalKey = () =>
      active.encrypts ? active.log.personalKey("ensure", active.token) : undefined;
    const execution = begin({
      message: envelope,
      id: sendersId(command.id),
      agent: context.entity,
      onWait: handlerOnWait(this.#patience, true),
      timing: undefined,
      mayBeLast: false,
      sends: { waiver: "retry" },
      records: (scope) => records.begin(scope, personalKey),
    });
    this.#startedMs = nowMs();
    return this.#run.handle(execution.scope, (...call) => execution.run(...call));
  }

  async judge(thrown: AttemptFailure): Promise<AttemptFailure | "left"> {
    if (this.#run.hasLeft) return "left";
    const { host, entity, partition, stopping } = this.#run.context;
    const { key, name, postponed, records, isOlder } = this.#command;
    const failure = commandFailure(thrown);
    const { error } = failure;
    // A failure uses up no attempt while the partition is about to leave a failing owner.
    if (host.failedAt({ key, partition }, name, error, this.#startedMs))
      return sleep(LEAVING_PAUSE_MS, stopping).then(() => "left" as const);
    if (isOlder && (failure.accident || error.retryable)) await records.recall();
    if (this.#run.began || !(await giveWayToAbleOwner(host, this.#command))) return failure;
    const { attempt, history } = this;
    const { postponed: times = 0, since = Date.now() } = postponed?.refusals ?? {};
    const refusals = { postponed: times + 1, since };
    const next: NextAttempt = {
      attempt,
      delayMs: OTHER_HOST_MS,
      waitsFor: "host",
      reason: "host",
      refusals,
    };
    const facts = { ...this.facts(), kind: "command", owner: entity, attempt, history };
    await this.postpone(error, next, countPause(host.services.runtime, facts, error, next));
    return "left";
  }

  isResult(error: MeshError): boolean {
    return error === this.#discarded || (this.#run.began && isRejection(error));
  }

  complete(outcome: WorkOutcome): Outcome | Promise<Outcome> {
    return this.#run.record(outcome);
  }

  async postpone(cause: MeshError, next: NextAttempt, endWait?: () => void): Promise<undefined> {
    const noting = this.#command.records.postpone(cause.code, next);
    if (next.refusals || next.delayMs > MAX_HELD_MS)
      throw new Postponed({ ...next, cause, endWait });
    const pausing = sleep(next.delayMs, this.#run.context.stopping).finally(endWait);
    await pausing.finally(() => noting);
  }

  async giveUp(error: MeshError): Promise<Outcome> {
    const id = await this.#run.context.letters.store(this.#command, error, this.attempt);
    if (isDoubtful(error) && id !== undefined) throw this.#held(error);
    return this.#run.record({ error });
  }

  leave(reason: MeshError): void {
    this.#run.leave(reason);
  }

  /** Keeps a doubtful command first in its key's order, until an operator decides. */
  #held(cause: MeshError): Postponed {
    const { attempt } = this;
    return new Postponed({
      attempt,
      delayMs: HELD_POLL_MS,
      reason: "dead letter",
      cause,
      endWait: undefined,
    });
  }

  get #patience(): Patience {
    return patienceOf("nobody", commandRetry(this.#run.context.host.contract, this.name));
  }
}
