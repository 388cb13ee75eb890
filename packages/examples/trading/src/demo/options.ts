import { isatty } from "node:tty";
import {
  InvalidArgumentError,
  positiveNumber,
  type SecurityFlags,
  wholeNumber,
} from "@plexus/cli/demo";
import { MAX_REPLICAS, planRun, Role, type RunPlan } from "../contracts/run-plan.ts";

/** The command-line options of `plexus demo`. */
export interface DemoOptions extends SecurityFlags {
  /** Bars, and so signals, a second. */
  readonly rate?: number;
  readonly seconds?: number;
  readonly symbols?: number;
  readonly seed: number;
  readonly replicas?: Partial<Record<Role, number>>;
  /** Kill processes and the broker during the run. */
  readonly chaos?: true;
  /** Have the agents ask a stub model that fails. */
  readonly llmFaults?: true;
  /** How long the agents wait for a model. */
  readonly modelSeconds?: number;
  /** Keep the mesh and its console after the report. */
  readonly stay?: boolean;
  readonly json?: true;
  /** The URL of a running broker. By default the demo starts its own broker. */
  readonly server?: string;
}

/** Three order processes, so that two can take over from a faulty process. */
const CHAOS_REPLICAS = { order: 3 } as const;
/** At this rate the 5,665 real bars take about eleven seconds. */
const DEFAULT_RATE = 500;
/** Model timeout with `--llm-faults`. The stub answers in a fraction of this time, even on a busy machine. */
const STUB_WITHIN_MS = 1_000;
const LOAD_SYMBOLS = 100;
const LOAD_SECONDS = 20;

/** Whether the run is a guided tour, in which a large order waits in the console. Benchmarks and fault runs have no such order. */
function isTour({ stay, json, rate, chaos, llmFaults, server }: DemoOptions): boolean {
  return stay === true || (json ?? rate ?? chaos ?? llmFaults ?? server) === undefined;
}

/** Whether the demo keeps running after the report. The default is true only for a tour at a terminal without `--seconds`. */
export function stays(options: DemoOptions): boolean {
  const attended = isatty(0) && isatty(1) && !process.env["CI"];
  return options.stay ?? (attended && isTour(options) && options.seconds === undefined);
}

/** With `--rate` alone the load comes from synthetic symbols, because the real bars would soon be used up. */
export function runPlan(options: DemoOptions, realBars: number): RunPlan {
  const { rate = DEFAULT_RATE, seed } = options;
  const symbols = options.symbols ?? (options.rate === undefined ? 0 : LOAD_SYMBOLS);
  const seconds = options.seconds ?? (symbols === 0 ? Infinity : LOAD_SECONDS);
  const bars = Math.max(1, Math.round(rate * seconds));
  return planRun({
    symbols,
    seed,
    rate,
    bars: symbols === 0 ? Math.min(bars, realBars) : bars,
    ...(options.llmFaults === true ? { modelWithinMs: STUB_WITHIN_MS } : {}),
    ...(options.modelSeconds && { modelWithinMs: Math.ceil(options.modelSeconds * 1_000) }),
    ...(isTour(options) && { clientOrder: true }),
    replicas: { ...(options.chaos === true ? CHAOS_REPLICAS : {}), ...options.replicas },
  });
}

/** Several times the rate that two cores can handle. A higher rate would only make the run endless. */
const MAX_RATE = 200_000;

export const signalRate = atMost(MAX_RATE, positiveNumber);
export const modelSeconds = atMost(600, positiveNumber);
export const symbolCount = atMost(10_000, wholeNumber);

function atMost(most: number, parse: (text: string) => number): (text: string) => number {
  return (text) => {
    const value = parse(text);
    if (value > most) throw new InvalidArgumentError(`At most ${most}.`);
    return value;
  };
}

/** `technical=2`, repeatable. */
export function replicaCount(
  text: string,
  previous: Partial<Record<Role, number>> = {},
): Partial<Record<Role, number>> {
  const [name, count] = text.split("=", 2);
  const role = Role.safeParse(name);
  if (!role.success) {
    throw new InvalidArgumentError(`The role must be one of ${Role.options.join(", ")}.`);
  }
  const replicas = wholeNumber(count ?? "");
  if (replicas < 1 || replicas > MAX_REPLICAS) {
    throw new InvalidArgumentError(`The count must be 1 to ${MAX_REPLICAS}.`);
  }
  return { ...previous, [role.data]: replicas };
}
