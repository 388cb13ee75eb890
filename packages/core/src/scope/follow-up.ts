import type { Work } from "../base/ambient/work.ts";

/** An event, task, command, append or question that a handler sends, and that must take effect once however often the handler runs. */
export interface FollowUp<T> {
  /** Names the operation in the log, such as `publish sorted`. */
  readonly name: string;
  /** The subject or key that it goes to. */
  readonly target?: string;
  readonly value: unknown;
  /** A later execution compares this in place of `value` to find a send without an id. */
  readonly content?: unknown;
  /** The idempotency key that the handler has given. */
  readonly id: string | undefined;
  /** For an event: the tenant's suffix, which `send` and `find` add to an id, and the send without. */
  readonly owner?: { readonly suffix: string; plain(): FollowUp<T> };
  /** Shows where the id belongs, in the error for a follow-up without one. */
  readonly cure: string;
  /** For whom a task is submitted, and its `delay` or `at`. Both belong to its content. */
  readonly terms?: { readonly tenant: string; readonly start: string };
  /**
   * Sends a copy of the value under an idempotency key. The result is recorded, and returned to later executions.
   * @param changed true if an earlier execution may have used the key with another value
   * @param isResent true if the send may have taken effect under this key
   */
  send(id: string, value: unknown, changed: boolean, isResent?: boolean): Promise<T>;
  /** For a target that soon forgets ids: looks for a follow-up that may have been sent since a time, in ms since the epoch. */
  find?(id: string, since: number): Promise<{ readonly result: T } | undefined>;
  /** For a target that forgets an id with its result: true if it may have forgotten a send of this time. */
  mayHaveForgotten?(since: number): boolean;
  /** For a command, which may be a read: asks whether the one with this id has changed anything. */
  readonly hasActed?: (id: string) => Promise<boolean>;
  /** The name of the entity, if this is a command. */
  readonly entity?: string;
  /** True if `send` has changed nothing. `EntityReads` decides whether a retry asks again. */
  wasRead?(): boolean;
  /** Called in place of `send` for a read whose answer was kept. */
  markAsRead?(): void;
  /** Called in place of `send` if an earlier execution has recorded the result. */
  replayed?(id: string, value: unknown): void;
  /** True if the result may hold personal data, which is recorded only if `cipher` encrypts it. Otherwise a later execution sends the same id again. */
  readonly personal?: boolean | undefined;
  /** Encrypts the recorded result. Resolves with undefined if this process has no key. */
  readonly cipher?: (() => Cipher | Promise<Cipher | undefined>) | undefined;
  /** True if the target is forgettable or confidential, so that the sender may keep only hashes. */
  readonly secret?: boolean | undefined;
}

export interface Cipher {
  encrypt(clear: Uint8Array): unknown;
  decrypt(encrypted: unknown): Uint8Array;
}

/** `other` if the send would have had no effect in the place of the recorded one. */
export type Comparison = "equal" | "changed" | "other";

/** A send without an id, as `KeptSends` takes it. */
export interface KeptSend<T> extends Omit<FollowUp<T>, "id"> {
  /** For a send that has no value to compare: compares it with the one that has this result. */
  compare?(result: T): Comparison;
  /** Set if the target knows no ids, so that a send in doubt must not be made again. */
  mayHaveActed?(error: unknown): boolean;
  /** True for a result that is only the beginning of the answer, so that a waiver sends again. */
  isPartial?(result: T): boolean;
  /** @param refuse ends an execution that needs more than a partial result */
  replayed?(id: string, value: unknown, refuse?: () => Promise<never>): void;
}

/** One try of the effect or the node around a send. */
export interface SendPlace {
  /** The same for all tries of that effect or node. */
  readonly name: string;
  readonly effect: object | undefined;
  readonly node: object | undefined;
}

/** Where in its execution a send is made. */
export interface SendOrigin {
  /** Names the effects and the node around the send. */
  readonly within: string;
  /** A send with an id of its own is never refused, because its target judges other content. */
  readonly statedId?: string | undefined;
  readonly place?: SendPlace | undefined;
  /** Called if the send has to wait for other branches. Returns how long it may wait, in ms. */
  onWait?(): number;
}

/** Sends a follow-up unless an earlier execution of the task has sent it. */
export type Once = <T>(work: Work, followUp: FollowUp<T>) => Promise<T>;

/** The part of a follow-up that a replay compares. */
export type Send = Pick<
  FollowUp<unknown>,
  "name" | "target" | "value" | "personal" | "secret" | "cipher"
>;

/** True for a contract whose messages must not be copied into the records of their sender. */
export function isSecret(contract: {
  readonly forgettable?: boolean;
  readonly protection?: string;
}): boolean {
  return contract.forgettable === true || contract.protection === "confidential";
}
