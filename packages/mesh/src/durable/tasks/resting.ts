import type { HostReport } from "./host-query.ts";

/** The running tasks that wait, or have waited, for a person or a time. By task id. */
export interface Rests {
  /** These only wait as their program says, so they are neither stalled nor runnable. */
  readonly resting: ReadonlySet<string>;
  /** When the last such wait of the others ended, in ms since the epoch. Their age counts from then. */
  readonly wokeAt: ReadonlyMap<string, number>;
}

/** Reads the hosts' reports. A parent rests while all its children do, so a stuck child stalls it. */
export function restsOf(runs: ReadonlyMap<string, HostReport>): Rests {
  const known = new Map<string, number>();
  /** Infinity while the task rests, and 0 if it never has. */
  const restedUntil = (id: string): number => {
    if (known.has(id)) return known.get(id)!;
    known.set(id, 0); // tasks may await each other
    const { idle, wokeAt = 0 } = runs.get(id) ?? {};
    const withChildren = idle?.children.reduce(
      (at, one) => Math.min(at, restedUntil(one)),
      Infinity,
    );
    known.set(id, Math.max(wokeAt, withChildren ?? 0));
    return known.get(id)!;
  };
  const [resting, wokeAt] = [new Set<string>(), new Map<string, number>()];
  for (const id of runs.keys()) {
    const at = restedUntil(id);
    if (at === Infinity) resting.add(id);
    else if (at > 0) wokeAt.set(id, at);
  }
  return { resting, wokeAt };
}
