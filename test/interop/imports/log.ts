import type { Logger } from "@plexus/mesh";

export interface Warning {
  readonly text: string;
  readonly login?: string;
  readonly reason?: string;
}

/** A log that keeps what an operator would read. */
export function warningLog(): { log: Logger; warnings: Warning[] } {
  const warnings: Warning[] = [];
  const warn = (fields: unknown, text = "") => void warnings.push({ ...(fields as object), text });
  const log: Logger = { debug() {}, info() {}, warn, error: warn, child: () => log };
  return { log, warnings };
}
