import { MeshError, keeperOf, turnKeepers, type ServiceTurn, type TurnKeeper } from "@plexus/core";
import type { Fleet } from "../base/fleet.ts";
import type { Service } from "../resilience/health.ts";
import { checkDuringPause, nameInTurns } from "../services/caller.ts";
import { PATIENCE_MS } from "../services/timetable.ts";

/** Lets work that a provider's pause has postponed notice when an operator lifts the pause. */
export class ModelPause implements TurnKeeper {
  readonly #fleet: Fleet;
  readonly #deployment: Service;

  constructor(fleet: Fleet, deployment: Service) {
    this.#fleet = fleet;
    this.#deployment = deployment;
    for (const keeper of turnKeepers) if (!keeper.name) turnKeepers.delete(keeper); // of a closed mesh
    if (this.name) turnKeepers.add(this);
  }

  get name(): string {
    return nameInTurns(this.#fleet, this.#deployment.sharedKey);
  }

  /** Gives the work that fails with this error a turn at the paused ones of these deployments. */
  static postpone(error: MeshError, all: readonly ModelPause[], lane: string | undefined): void {
    const [first, ...others] = ModelPause.#bySoonest(all.filter((one) => one.#leftMs > 0));
    const { retryAfterMs = 0 } = error.details as { retryAfterMs?: number };
    // A lock or a breaker may end before the first pause does, and the work must return for that.
    if (!first || lane === undefined || first.#leftMs > retryAfterMs) return;
    const turn = { service: first.name, lane, others: others.map(({ name }) => name) };
    checkDuringPause(error, turn, retryAfterMs);
  }

  async check({ lane, others = [] }: ServiceTurn): Promise<MeshError | undefined> {
    const known = others.map((service) => keeperOf({ service, lane }));
    const all = [this, ...known.filter((one) => one instanceof ModelPause)];
    const first = ModelPause.#bySoonest(all)[0]!;
    if (first.#leftMs <= PATIENCE_MS.postponed) return undefined;
    const { id: model, gate } = first.#deployment;
    const details = { model, retryAfterMs: Math.ceil(first.#leftMs) };
    const code = gate.isOutage ? "MODEL_FAILED" : "RATE_LIMITED";
    const text = `Model ${model} is not asked yet: its provider has asked for a pause.`;
    const error = new MeshError(code, text, { details, retryable: true });
    ModelPause.postpone(error, all, lane);
    return error;
  }

  get #leftMs(): number {
    return this.#deployment.gate.pausedMs;
  }

  static #bySoonest(all: readonly ModelPause[]): ModelPause[] {
    return all.toSorted((one, other) => one.#leftMs - other.#leftMs);
  }
}
