import {
  countPause,
  isDoubtful,
  keptOf,
  patienceOf,
  commandRetry,
  sleep,
  type WorkOutcome,
  type MeshError,
  type NextAttempt,
  type Permit,
  type StoredWork,
  type WorkFacts,
  type PastFailure,
  type RunningAttempt,
  runAttempt,
  type AttemptedWork,
  type AttemptFailure,
} from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { HELD_POLL_MS } from "../../base/failed-work.ts";
import type { Outcome } from "../../data/partitions/record.ts";
import { giveWayToAbleOwner } from "./able-owner.ts";
import type { ActiveKey, KeyContext } from "./active-key.ts";
import { isRejection, type CommandLetters } from "./command-letters.ts";
import type { OpenCommand, Postponement } from "./postponed-commands.ts";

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
  readonly context: KeyContext & { readonly letters: CommandLetters };
  readonly active: ActiveKey;
  readonly began: boolean;
  handle(work: RunningAttempt, attempt: number): Promise<WorkOutcome>;
  record(outcome: WorkOutcome): Outcome | Promise<Outcome>;
}

/** The attempts at a durable command. It keeps its key's turn between them, unless it has to wait. */
export class StoredAttempts implements AttemptedWork<Outcome | undefined> {
  /** An owner that has lost the partition still hands the outcome to the next one. */
  readonly released = false;
  permit: Permit | undefined;
  readonly #run: Run;
  readonly #command: OpenCommand;
  readonly #admission: Admission | undefined;
  #attempt: number;
  #last: PastFailure | undefined;
  /** Set if an operator has stopped the command's cascade, or discarded its dead letter. */
  #stop: MeshError | undefined;

  constructor(run: Run, command: OpenCommand, admission: Admission | undefined) {
    this.#run = run;
    this.#command = command;
    this.#admission = admission;
    this.permit = admission?.permit;
    const { postponed } = command;
    this.#attempt = postponed?.attempt ?? 1;
    this.#last = postponed && { code: postponed.cause.code, ...keptOf(postponed) };
  }

  /** Rejects with {@link Postponed}, or once the partition has moved. */
  async untilRecorded(): Promise<Outcome> {
    const { runtime } = this.#run.context.host.services;
    let outcome: Outcome | undefined;
    while (!outcome) outcome = await runAttempt(runtime, this, { claim: [], prepare: [] });
    return outcome;
  }

  deathCount(): StoredWork | undefined {
    return this.#admission;
  }

  async run(attempt: RunningAttempt): Promise<WorkOutcome | AttemptFailure | "left"> {
    const { host, entity, partition, stopping, letters } = this.#run.context;
    const { runtime } = host.services;
    const { key, name, postponed } = this.#command;
    const deciding = letters.decision(this.#command);
    const decision = deciding && (await deciding);
    if (decision?.is === "pending") throw held(decision.cause, this.#attempt);
    if (decision) return { error: (this.#stop = decision.cause), final: true };
    const startedMs = nowMs();
    const ended = runtime.metrics.work.running("command", entity);
    const outcome = await this.#run.handle(attempt, this.#attempt).finally(ended);
    if (!("error" in outcome)) return outcome;
    this.#stop = runtime.halts.stopCascade(this.#command.envelope);
    if (this.#stop) return { error: this.#stop, final: true };
    const { error } = outcome;
    if (isDoubtful(error)) return { error, final: true };
    // A failure uses up no attempt while the partition is about to leave a failing owner.
    if (host.failedAt({ key, partition }, name, error, startedMs))
      return sleep(LEAVING_PAUSE_MS, stopping).then(() => "left" as const);
    if (this.#run.began || !(await giveWayToAbleOwner(host, this.#command))) return outcome;
    const { postponed: times = 0, since = Date.now() } = postponed?.refusals ?? {};
    const next: NextAttempt = {
      attempt: this.#attempt,
      delayMs: OTHER_HOST_MS,
      waitsFor: "host",
      refusals: { postponed: times + 1, since },
    };
    const endWait = countPause(runtime, this.facts(error), error, next);
    throw new Postponed({ ...next, cause: error, endWait });
  }

  lastFailure(): PastFailure | undefined {
    return this.#last;
  }

  facts({ code }: MeshError): WorkFacts {
    const { entity, host } = this.#run.context;
    const { name, command, postponed } = this.#command;
    return {
      kind: "command",
      owner: entity,
      handler: `${entity}.${name}`,
      title: `command ${command.id} of ${entity}.${name}`,
      fields: { entity, command: name, id: command.id },
      isPersonal: this.#run.active.encrypts,
      attempt: this.#attempt,
      history: this.#last ? [this.#last] : [],
      waitedFor: postponed?.waitsFor,
      patience: patienceOf("nobody", commandRetry(host.contract, name)),
      leftMs: code === "HALTED" ? Number.MAX_SAFE_INTEGER : Infinity, // a halt may outlast a day
    };
  }

  isResult(error: MeshError): boolean {
    return error === this.#stop || (this.#run.began && isRejection(error));
  }

  complete(outcome: WorkOutcome): Outcome | Promise<Outcome> {
    return this.#run.record(outcome);
  }

  async postpone(cause: MeshError, next: NextAttempt, endWait?: () => void): Promise<undefined> {
    if (next.refusals || next.delayMs > MAX_HELD_MS)
      throw new Postponed({ ...next, cause, endWait });
    this.#attempt = next.attempt;
    this.#last = { code: cause.code, ...keptOf(next) };
    await sleep(next.delayMs, this.#run.context.stopping).finally(endWait);
  }

  async giveUp(error: MeshError): Promise<Outcome> {
    const id = await this.#run.context.letters.store(this.#command, error, this.#attempt);
    if (isDoubtful(error) && id !== undefined) throw held(error, this.#attempt);
    return this.#run.record({ error });
  }
}

/** Keeps a doubtful command first in its key's order, until an operator decides. */
function held(cause: MeshError, attempt: number): Postponed {
  return new Postponed({ attempt, delayMs: HELD_POLL_MS, cause, endWait: undefined });
}
