import type {
  EnclosingEffect,
  SendingNode,
  IdOfSend,
  Work,
  Cipher,
  KeptSend,
  Once,
  SendOrigin,
} from "@plexus/core";
import { newId } from "./runtime.ts";
import type { Trust } from "./trust.ts";
import { KeptSends } from "./sends/kept-sends.ts";
import { branchesMs } from "./sends/refused-send.ts";
import { placeOfSend } from "./sends/send-group.ts";

/** Makes a send without an id, unless an earlier execution of the running work has made it. */
export interface SendOnce {
  <T>(send: KeptSend<T>, idIfNew?: string): Promise<T>;
  /** Stores the sends so far. */
  store(): Promise<void>;
}

/** True if {@link sendOnce} records the sends of the running code. */
export function mayRunAgain(work: Work): boolean {
  const inHandler = work.execution?.recordsSends === true;
  const node = work.step?.sender?.(inHandler);
  return node === undefined ? inHandler : node !== "polls";
}

/**
 * Undefined if the running code is executed only once.
 * @param statedId the id that the code has given to a send whose target may forget that id
 */
export function sendOnce(work: Work, statedId?: string): SendOnce | undefined {
  const { execution, task, step } = work;
  if (statedId === undefined) execution?.noteUnsafeSend();
  const node = step?.sender?.(execution?.recordsSends === true);
  if (node === "polls" || (node === undefined && !execution?.recordsSends)) return undefined;
  const sends = node ? sendsOfNode(node) : execution!.sends;
  // The key of a task's effect changes when an operator has the effect run again.
  const outer = node ? "" : task && execution!.runningKeys[0];
  const origin: SendOrigin = {
    within: `${outer} ${step?.name.graph} ${step?.name.step} ${effectsInside(work, node?.around)}`,
    statedId,
    place: placeOfSend(work),
    onWait: () => branchesMs(work.request?.deadlineMs),
  };
  const once = <T>(send: KeptSend<T>, id = newId()) => sends.once(send, origin, id);
  return Object.assign(once, { store: () => sends.store() });
}

/**
 * Returns the function that makes a send, if the running work has to record it.
 * @param inOrder for an event or an append: the task's `followUps`, which keep their order
 */
export function senderOf(work: Work, id: string | undefined, inOrder?: Once): Once | undefined {
  const ofListener = work.task?.once;
  const once = id === undefined && !ofListener ? sendOnce(work) : undefined;
  if (once === undefined) return ofListener ?? inOrder;
  return (_, followUp) =>
    once({
      ...followUp,
      send: (own, ...rest) =>
        inOrder?.(work, { ...followUp, id: own }) ??
        afterStallCheck(work, () => followUp.send(own, ...rest)),
    });
}

function sendsOfNode(node: SendingNode): KeptSends {
  const { records, stop, isAutomatic } = node;
  node.sends ??= new KeptSends({ ...records, stop, waiver: "retry", isAutomatic });
  return node.sends as KeptSends;
}

function effectsInside(work: Work, around: EnclosingEffect | undefined): string {
  let path = "";
  for (let one = work.effect; one && one !== around; one = one.outer) path += `${one.id} `;
  return path;
}

export const idOfSend: IdOfSend = (work, send) => {
  const once = sendOnce(work);
  if (once === undefined) return undefined;
  const found = { id: newId(), stored: Promise.resolve() };
  const use = (id: string): void => void (found.id = id);
  const noting = once({ ...send, send: async (id) => use(id), replayed: use }, found.id);
  // A run or a turn costs far more than this write, after which not even a crash repeats it.
  found.stored = noting.then(() => once.store());
  return found;
};

/** Encrypts a recorded result as the messages on a subject are, if those are confidential. */
export function cipherOf(trust: Trust | undefined, subject: () => string) {
  if (trust === undefined) return undefined;
  return (): Cipher => ({
    encrypt: (clear) => trust.encryptLike(subject(), clear) ?? clear,
    decrypt: (kept) => (kept instanceof Uint8Array ? kept : trust.decrypt(kept as never)),
  });
}

/** Sends at once, unless the host has stalled. Then it rejects if another host has the task by now. */
export function afterStallCheck<T>(work: Work, send: () => Promise<T>): Promise<T> {
  const checking = work.task?.checkStall();
  return checking ? checking.then(send) : send();
}
