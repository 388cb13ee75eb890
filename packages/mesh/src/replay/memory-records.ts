import type { Records } from "../runtime/work-records.ts";

const nothing = async (): Promise<void> => {};

/** The records of a replay or a test, which stores nothing at a broker. */
export function memoryRecords(
  own: Pick<Records, "earlier" | "carryOut"> & Partial<Records>,
): Records {
  return { loaded: undefined, write: nothing, keepFirst: nothing, warn() {}, ...own };
}
