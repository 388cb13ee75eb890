import { BoundedMap } from "@plexus/core";
import type { EventId } from "./record.ts";

/** The last event of a key that this process knows. */
interface Last {
  readonly sequence: number;
  readonly id: EventId;
}

const MAX_KEYS = 65_536;

/** A bounded cache of the last event that this process appended or read per key. That event is the default parent of the next. */
export class LastSeen {
  readonly #last = new BoundedMap<string, Last>(MAX_KEYS);

  of(token: string): Last | undefined {
    return this.#last.get(token);
  }

  clear(): void {
    this.#last.clear();
  }

  note(token: string, sequence: number, id: EventId): void {
    const known = this.#last.get(token);
    if (known !== undefined && known.sequence > sequence) return;
    this.#last.set(token, { sequence, id });
  }
}
