import { asRecorded, fingerprint, type State } from "@plexus/core";
import type { PersonalKey } from "../../base/personal-key.ts";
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
  write(): Promise<Updated | undefined>;
}

/**
 * Makes an update, unless an earlier execution of the running work has made it. Functions cannot be
 * compared, so an update equals a recorded one if it turns the same old value into the same new one.
 */
export function updateOnce(update: Update): Promise<Updated | undefined> {
  const once = sendOnce();
  if (once === undefined) return update.write();
  const { contract, personal, key, parts } = update;
  const { trust, subjects } = parts.runtime;
  let isWritten = false;
  return once<Updated | undefined>({
    name: `update ${contract.name}`,
    target: key,
    value: null,
    cure: "Make the update in an effect of its own.",
    cipher: personal
      ? async () => personal.unlabeled
      : cipherOf(trust, () => subjects.state(contract.name, "any")),
    mayHaveActed: isUndecided,
    wasRead: () => !isWritten,
    explains: (recorded) => explains(update, recorded!),
    async send() {
      const updated = await update.write();
      isWritten = updated !== undefined;
      return updated;
    },
  });
}

function explains({ contract, change, entry }: Update, { before, after }: Updated): boolean {
  try {
    const made = change(before && entry(before).value);
    const parsed = made === undefined ? undefined : contract.schema.parse(asRecorded(made, true));
    return fingerprint(parsed) === fingerprint(entry(after).value);
  } catch {
    return false; // the recorded update has accepted the old value
  }
}
