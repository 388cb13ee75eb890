import type { Topic } from "@plexus/core";
import type { Logger, Mesh } from "@plexus/mesh";
import { silent } from "./mesh.ts";

/** The values that a durable topic holds. */
export async function storedValues(mesh: Mesh, contract: Topic): Promise<unknown[]> {
  const values: unknown[] = [];
  const reading = await mesh.subscribe(contract, (one) => void values.push(one), { from: "all" });
  await reading.caughtUp;
  await reading.unsubscribe();
  return values;
}

/** A logger that keeps the texts of its warnings and errors. */
export function warningLog(): Logger & { readonly warnings: string[] } {
  const warnings: string[] = [];
  const warn = (_: unknown, line?: string) => void warnings.push(String(line));
  const log = { ...silent, warnings, warn, error: warn, child: () => log };
  return log;
}
