import type { MeshError } from "../base/errors.ts";
import type { StatedWait } from "../resilience/pushback.ts";
import { failureFacts, withFacts } from "../outages/failure-facts.ts";

/** The stored state of postponed work that waits for a shared service. */
export interface ServiceTurn {
  /** The name under which a {@link TurnKeeper} is registered. */
  readonly service: string;
  /** Further paused models, any of which could serve the work. */
  readonly others?: readonly string[];
  /** The agent and tenant whose share of the limit the work uses. */
  readonly lane: string;
  /** When the work is due, on the fleet's clock. Undefined if it only waits for a pause to end. */
  readonly atMs?: number | undefined;
  /** The `wait` of the tool that has made the call. */
  readonly step?: StatedWait | undefined;
  /** Set in an execution whose handler runs because the service has room for it. */
  readonly isGranted?: true;
}

/** A turn as a service gives it. The times are in ms from now. */
export interface GivenTurn {
  readonly turn: ServiceTurn;
  /** When the work is to check for a free place, if its turn has not come by then. */
  readonly checkMs: number;
  /** The earliest time at which the service could be called. */
  readonly soonestMs: number;
  /** The wait that the error names. */
  readonly toldMs: number;
}

/** A shared service, as waiting work asks it before its handler runs. */
export interface TurnKeeper {
  readonly name: string;
  /** Resolves with the refusal that a call would get, or with undefined if the handler may run. */
  check(turn: ServiceTurn): Promise<MeshError | undefined>;
}

const MAX_CAUSES = 8;

/** The shared services of this process. */
export const turnKeepers = new Set<TurnKeeper>();

/** Gives a turn to the work that fails with this error. */
export function giveTurn(error: unknown, turn: GivenTurn): void {
  withFacts(error, { turn });
}

/** The turn that came with an error or one of its causes. */
export function givenTurn(error: unknown): GivenTurn | undefined {
  for (let depth = 0; depth < MAX_CAUSES && error instanceof Object; depth++) {
    const { turn } = failureFacts(error);
    if (turn) return turn as GivenTurn;
    error = (error as Error).cause;
  }
  return undefined;
}

export function keeperOf({ service }: ServiceTurn): TurnKeeper | undefined {
  return [...turnKeepers].findLast(({ name }) => name === service);
}
