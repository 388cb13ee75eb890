import { asRecorded, fingerprint, type State, type Work, type Comparison } from "@plexus/core";
import type { PersonalKey } from "../../base/personal-key.ts";
import type { Deadline } from "../../runtime/deadline.ts";
import { isUndecided } from "../../runtime/sends/refused-send.ts";
import { cipherOf, sendOnce } from "../../runtime/send-once.ts";
import type { StoredState } from "../../transport/stores/state-record.ts";
import type { StateParts } from "./parts.ts";

/** The record that an update has replaced, and the one that it has written. */
export interface Updated {
  readonly before: StoredState | undefined;
  readonly after: StoredState;
}

interface Update {
  readonly contract: State;
  readonly parts: StateParts;
  readonly personal: PersonalKey | undefined;
  readonly key: string;
  readonly change: (value: unknown) => unknown;
  readonly entry: (found: StoredState) => { readonly value: unknown };
  /** Resolves with undefined if nothing was to be written. */
  write(onStart?: (deadline: Deadline) => void): Promise<Updated | undefined>;
}

/**
 * Makes an update, unless an earlier execution of the running work has made it. Functions cannot be
 * compared, so an update equals a recorded one if it turns the same old value into the same new one.
 */
export function updateOnce(work: Work, update: Update): Promise<Updated | undefined> {
  const once = sendOnce(work);
  if (once === undefined) return update.write();
  const { contract, key } = update;
  let updated: Updated | undefined;
  let deadline: Deadline | undefined;
  return once<Updated | undefined>({
    name: `update ${contract.name}`,
    target: key,
    value: null,
    cure: "Make the update in an effect of its own.",
    cipher: cipherOfUpdate(update),
    mayHaveActed: (error) => deadline?.isInDoubt === true && isUndecided(error),
    wasRead: () => updated === undefined,
    compare: (recorded) => compare(update, recorded!),
    send: async () => (updated = await update.write((own) => (deadline = own))),
  });
}

/** Encrypts what the running work records of an update, if the state is secret. */
export function cipherOfUpdate({
  contract,
  parts,
  personal,
}: Pick<Update, "contract" | "parts" | "personal">) {
  const { trust, subjects } = parts.runtime;
  if (personal) return () => personal.unlabeled;
  return cipherOf(trust, () => subjects.state(contract.name, "any"));
}

function compare({ contract, change, entry }: Update, { before, after }: Updated): Comparison {
  try {
    const old = before && entry(before).value;
    const made = change(old);
    if (made === undefined && old === undefined) return "other";
    const parsed = made === undefined ? undefined : contract.schema.parse(asRecorded(made, true));
    return fingerprint(parsed) === fingerprint(entry(after).value) ? "equal" : "changed";
  } catch {
    return "other"; // the recorded update has accepted the old value
  }
}
