import {
  KINDS,
  MeshError,
  NO_WORK,
  cascadeOf,
  decodeCopy,
  decodePayload,
  encodePayload,
  isMeshError,
  keyBucket,
  packLineage,
  readLineage,
  toMeshError,
  type AttemptFailure,
  type Envelope,
  type ResolvedDurability,
  type Gate,
  type GateResult,
} from "@plexus/core";
import { warnOfVaryingInput } from "../../../base/varying-values.ts";
import { nowMs } from "../../../base/clock.ts";
import { isEncrypted, labelOf, type PersonalKey } from "../../../base/personal-key.ts";
import { readBlob } from "../../../data/blobs/blob.ts";
import { isReference } from "../../../data/blobs/reference.ts";
import type { Served } from "../../../messaging/calls/served-call.ts";
import { forgotten } from "../../../runtime/personal-keys.ts";
import { readEnvelope, submitterOf } from "../../../runtime/stored-envelope.ts";
import type { FlowControl } from "../flow/flow-control.ts";
import { inputOwner } from "../large-values.ts";
import { DEADLINE, UNREADABLE, deadlineOf, eventOf, lacksTurn, ON_BEHALF_OF } from "../message.ts";
import { mayBeCopy } from "../ownership/copies.ts";
import { EffectRecords } from "../../records/effect-records.ts";
import type { EndingOwner, EndingRun } from "../outcomes/ending-run.ts";
import { queueForPeer } from "../outcomes/later-attempt.ts";
import { storedFailure } from "../outcomes/letter-event.ts";
import type { TaskOutcome } from "../outcomes/outcome.ts";
import type { RequestedCancels } from "./requested-cancels.ts";
import { hasGroup, readTaskInput, type Reading, type SchemaMatcher } from "./schema-matcher.ts";
import type { Slot } from "./slot.ts";
import type { TaskOwnership } from "../ownership/task-ownership.ts";
import { TaskRoom } from "./task-room.ts";
import { awaitTurn } from "./turn.ts";
import type { KindRules } from "../../../runtime/executor/work-item.ts";

/** The parts of the worker that the gates use. */
export interface GateOwner extends EndingOwner {
  served(capability: string): { served: Served; durability: ResolvedDurability } | undefined;
  readonly schemaMatcher: SchemaMatcher;
  readonly requestedCancels: RequestedCancels;
  readonly flow: FlowControl;
}

/** An execution before its handler starts. The gates fill in the fields that are not read-only. */
export interface GatedRun extends EndingRun {
  readonly id: string;
  readonly owner: GateOwner;
  readonly ownership: TaskOwnership;
  readonly ending: TaskOutcome;
  readonly slot: Slot;
  readonly canceled: MeshError | undefined;
  readonly follows: boolean;
  readonly repeated: boolean;
  envelope: Envelope;
  attempt: number;
  submittedAt: number;
  client: string;
  served: Served;
  durability: ResolvedDurability;
  key: PersonalKey | undefined;
  unwatchKey: (() => void) | undefined;
  room: TaskRoom | undefined;
  /** The decrypted input, or the reference to a large one. */
  payload: Uint8Array;
  input: unknown;
  /** True if the input is an array of a listener's events, as it was stored. */
  isGroup: boolean;
  records: EffectRecords | undefined;
  cancel(reason: MeshError): void;
  obeyStop(): void;
  giveUp(error: MeshError): Promise<void>;
}

type Result = ReturnType<Gate<GatedRun>>;

/** The checks before the handler of a task. If one throws, the broker delivers the task again. */
export const TASK_GATES: KindRules<GatedRun>["gates"] = {
  claim: [
    orGiveUp(readTask),
    takeOwnership,
    findCapability,
    keepKeyOrder,
    orGiveUp(openPayload),
    finishFailure,
  ],
  read: [obeyStop, orGiveUp(reserveMemory), measureClock, checkDeadline],
  prepare: [
    orGiveUp(decodeInput),
    orGiveUp(validateInput),
    orGiveUp(obeyLimits),
    payForLoop,
    loadEffects,
    checkDeadline, // again, because large records wait for their turn
    findRequestedCancel,
    ({ ownership }) => ownership.recheck(),
    obeyCancel,
  ],
};

function readTask(run: GatedRun): Result {
  const envelope = readEnvelope(run.delivered.data);
  if (envelope.kind !== KINDS.task_delegation || envelope.id !== run.id)
    throw new MeshError("BAD_MESSAGE", "It is not the task that its subject names.");
  run.envelope = envelope;
  run.attempt = Math.max(1, envelope.seq);
  run.submittedAt = Math.min(envelope.sentAt / 1_000, run.delivered.storedAt);
  run.client = submitterOf(envelope) ?? "";
}

function takeOwnership(run: GatedRun): Result {
  const { ownership } = run;
  const isCopy = mayBeCopy(run.delivered, run.envelope.sentAt);
  return ownership.take(isCopy)?.then(() => void (run.attempt += ownership.past.failed));
}

function findCapability(run: GatedRun): Result {
  const { agent, capability } = run.address;
  const known = run.owner.served(capability);
  if (known === undefined)
    return final(new MeshError("NO_CAPABILITY", `Agent ${agent} has no durable ${capability}.`));
  run.served = known.served;
  run.durability = known.durability;
  return undefined;
}

function keepKeyOrder(run: GatedRun): Result {
  if (run.served.capability.on === undefined || !lacksTurn(run.delivered)) return undefined;
  return awaitTurn(run).then(() => "left" as const);
}

function openPayload(run: GatedRun): Result {
  const { envelope } = run;
  run.ending.begin(envelope);
  const unreadable = run.delivered.header(UNREADABLE);
  if (unreadable) throw new MeshError("BAD_MESSAGE", unreadable);
  run.payload = envelope.payload;
  return isEncrypted(envelope.payload) ? decrypt(run) : undefined;
}

/** Fetches the key of the person whom the task is about. Forgetting the person cancels the task. */
async function decrypt(run: GatedRun): Promise<void> {
  const { owner, envelope, ownership } = run;
  const { personalKeys } = owner.services.runtime;
  const bucket = keyBucket("agent", owner.agent);
  const { token } = labelOf(envelope.payload);
  run.unwatchKey = personalKeys.onForgotten(bucket, (gone) => {
    if (gone === token) run.cancel(forgotten());
  });
  const patience = { untilMs: Infinity, unneeded: () => ownership.released };
  run.key = await personalKeys.getOrThrow(bucket, token, patience);
  run.payload = run.key.decrypt(envelope.payload);
}

/** Ends a task that already has its dead letter. A success would contradict the letter's event. */
function finishFailure(run: GatedRun): Result {
  if (!run.ownership.contested) return undefined;
  return storedFailure(run)?.then(async (error) => {
    if (error === undefined || run.ownership.released) return undefined;
    await run.giveUp(error);
    return "left";
  });
}

/** Comes before flow control, where a stopped task could replace another. */
function obeyStop(run: GatedRun): Result {
  run.obeyStop();
  const { stops } = run.owner.services.runtime.halts;
  const cascade = stops.size > 0 ? cascadeOf(run.envelope.lineage) : undefined;
  if (run.canceled || !cascade?.loops || !stops.has(cascade.id)) return obeyCancel(run);
  // The stop has spared the event for the sake of others, but it must end a loop.
  const text = `The event has come round a loop of the stopped cascade ${cascade.id}, but may also serve another cascade. A retry handles it.`;
  return final(new MeshError("CONFLICT", text, { retryable: false }));
}

function reserveMemory(run: GatedRun): Result {
  if (run.canceled) return undefined;
  run.room = new TaskRoom(run.slot, run.owner.agent, run.envelope);
  return run.room.reserve(run.payload);
}

function measureClock({ delivered, owner }: GatedRun): Result {
  return delivered.header(DEADLINE)
    ? owner.services.store.clock.now().then(() => undefined)
    : undefined;
}

function checkDeadline({ envelope, delivered, owner }: GatedRun): Result {
  if (deadlineOf(envelope, delivered, owner.services.store.clock) > nowMs()) return undefined;
  return final(new MeshError("DEADLINE_EXCEEDED", "The deadline passed in the queue."));
}

function decodeInput(run: GatedRun): Result {
  if (isReference(run.payload)) return fetchInput(run);
  run.input = decodeCopy(run.payload); // a retry or a dead letter stores these bytes again
  return undefined;
}

/** Fetches a large input, and keeps none of its bytes. The blob is gone if the task has ended. */
async function fetchInput(run: GatedRun): Promise<void> {
  const { id, ownership, payload } = run;
  const { services } = run.owner;
  const patience = { untilMs: Infinity, unneeded: () => isStopped(run) };
  try {
    run.input = decodePayload(await readBlob(services, inputOwner(id), payload, patience));
  } catch (error) {
    if (services.closed) ownership.abandon();
    else if (await services.retryUntilDecided(() => services.store.result(id)))
      ownership.done("ended");
    throw run.canceled ?? error;
  }
}

function validateInput(run: GatedRun): Result {
  run.isGroup = hasGroup(run.served, run.delivered, run.input);
  const { capability, name } = run.served;
  if (!capability.on) {
    const { services, agent } = run.owner;
    const copy = () => decodeCopy(encodePayload(run.input));
    warnOfVaryingInput(services.runtime.log, `${agent}.${name}`, capability.input, copy);
  }
  const reading = readTaskInput(run, run.envelope.contentType);
  if (reading.is !== "understood") return passOn(run, reading);
  run.input = reading.input;
  return undefined;
}

/** Requeues the task for a host whose contract fits the input better, if there is one. */
async function passOn(
  run: GatedRun,
  reading: Exclude<Reading, { is: "understood" }>,
): Promise<GateResult> {
  const { owner, ownership, ending, envelope } = run;
  const { capability } = run.address;
  const better = await owner.schemaMatcher.better({
    capability,
    value: run.input,
    contentType: envelope.contentType,
    isSingleEvent: !run.isGroup && eventOf(run.delivered) !== undefined,
    refused: reading.is !== "partial",
    history: ending.history(),
  });
  if (ownership.released) return "left";
  if (better) {
    await queueForPeer(run, reading.error, envelope, better.instance, run.durability).catch(() =>
      ownership.abandon(),
    );
    return "left";
  }
  if (reading.is === "refused") throw reading.error;
  if (reading.is === "partial") owner.schemaMatcher.dropped(capability, run.id, reading.error);
  run.input = reading.input;
  return undefined;
}

function obeyLimits(run: GatedRun): Result {
  const admitting = run.owner.flow.admit(run, run.envelope, run.input);
  return admitting?.then((isAdmitted) => (isAdmitted ? undefined : "left"));
}

/** Charges an event of a retried task that has come round a loop to the retry's count of calls. */
function payForLoop({ envelope: { lineage }, owner, repeated }: GatedRun): Result {
  if (repeated || typeof lineage !== "object") return undefined;
  const read = readLineage(lineage);
  const due = read.limits?.accounts.filter(({ retry }) => retry === "due");
  if (!due?.length) return undefined;
  const limits = { accounts: Array.from(due, (one) => ({ ...one, retry: undefined })) };
  return owner.services.runtime.chains.charge(NO_WORK, packLineage({ ...read, limits }))?.then(
    () => undefined,
    (error: unknown) =>
      isMeshError(error, "BUDGET_EXCEEDED") ? final(error) : Promise.reject(error),
  );
}

function loadEffects(run: GatedRun): Result {
  if (!run.repeated || run.follows) return undefined;
  run.records = new EffectRecords(run.owner.services, run, run.envelope);
  return run.records.load(() => isStopped(run));
}

function findRequestedCancel(run: GatedRun): Result {
  return run.delivered.header(ON_BEHALF_OF) ? run.owner.requestedCancels.check(run) : undefined;
}

function obeyCancel({ canceled }: GatedRun): Result {
  return canceled && final(canceled);
}

function isStopped({ ownership, canceled }: GatedRun): boolean {
  return ownership.released || canceled !== undefined;
}

/** Makes an exception of the gate end the task, because every host would meet it. */
function orGiveUp(gate: Gate<GatedRun>): Gate<GatedRun> {
  return (run) => {
    try {
      const result = gate(run);
      return result instanceof Promise ? result.catch(final) : result;
    } catch (thrown) {
      return final(thrown);
    }
  };
}

function final(thrown: unknown): AttemptFailure {
  return { error: toMeshError(thrown), final: true };
}
