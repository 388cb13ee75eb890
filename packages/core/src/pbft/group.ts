/** What all replicas must agree on before they can agree on anything else. */
export interface Group {
  /** In the order in which they become primary. */
  readonly replicas: readonly string[];
  /** How many may lie: the paper's f, or 0 where replicas only crash. */
  readonly liars: number;
  /** Batches between two checkpoints. */
  readonly checkpointEvery: number;
  /** How many batches a primary orders at a time. */
  readonly pipeline: number;
  /** How many sessions of one client are remembered. */
  readonly sessions: number;
  /** The size of the parts in which a state travels. */
  readonly partBytes: number;
}

/**
 * The least number of which any two sets share a truthful replica: 2q − n > liars. That is the paper's 2f + 1 only if
 * n = 3f + 1, and a majority if none lies.
 */
export function quorum({ replicas, liars }: Group): number {
  return Math.floor((replicas.length + liars) / 2) + 1;
}

/** The least number that includes a truthful replica: f + 1. */
export function witnesses({ liars }: Group): number {
  return liars + 1;
}

/** p = v mod |R| */
export function primaryOf({ replicas }: Group, view: number): string {
  return replicas[view % replicas.length]!;
}

/** h < n ≤ H. The marks are two checkpoints apart, so that work continues while one becomes stable. */
export function betweenWatermarks(group: Group, low: number, seq: number): boolean {
  return low < seq && seq <= low + 2 * group.checkpointEvery;
}
