// Runs each scenario once to list its points, and then once for each point and fault.
import { createHash } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { startBroker, startCluster } from "@plexus/testing";
import { FAULTS, type Fault, type FaultName } from "./faults.ts";
import { Run, type Site, type Trap } from "./run.ts";
import { SCENARIOS, type Scenario, type ScenarioName } from "./scenarios.ts";
import { audited } from "./shop.ts";

/** The name of a run, such as `retry/cut/operator:sends:STREAM.PURGE.dead:1`. */
export type RunName = `${ScenarioName}/${FaultName}/${string}`;

export interface Outcome {
  readonly name: string;
  /** False if the point's message did not come in this run, as a heartbeat may not. */
  readonly isReached: boolean;
  /** The broken promises, followed by the run's log. Empty if all have held. */
  readonly problems: readonly string[];
  readonly points: readonly string[];
}

const MOST_AT_ONCE = 24;

/** Whether the event loop is idle for half of the next moment. */
async function isCalm(): Promise<boolean> {
  const before = performance.eventLoopUtilization();
  await sleep(100);
  return performance.eventLoopUtilization(before).utilization < 0.5;
}

/** The brokers, which start when a run first needs them. */
export class Sweep implements AsyncDisposable {
  readonly #owned = new AsyncDisposableStack();
  readonly #sites: { single?: Promise<Site>; cluster?: Promise<Site> } = {};

  /**
   * Lists the runs of these scenarios and faults. Each pair of them takes its turn, and a subject's
   * first message comes before its later ones, so that any beginning of the list is broad.
   */
  async plan(seed: number, scenarios: readonly ScenarioName[], faults: readonly FaultName[]) {
    const rank = (name: string) =>
      name.split(":").at(-1)!.padStart(4, "0") +
      createHash("sha256").update(`${seed} ${name}`).digest("hex");
    const points = new Set<string>();
    const pairsOf = async (scenario: ScenarioName): Promise<RunName[][]> => {
      const { outage }: Scenario = SCENARIOS[scenario];
      const listed = await this.#list(scenario);
      if (outage && faults.includes("recover")) {
        const inOutage = await this.#list(scenario, "outage");
        listed.push(...inOutage.filter((point) => FAULTS.recover.at.test(point)));
      }
      for (const point of listed) points.add(`${scenario}/${point}`);
      return faults.map((fault) =>
        listed
          .filter((point) => FAULTS[fault].at.test(point))
          .map((point): RunName => `${scenario}/${fault}/${point}`)
          .toSorted((a, b) => (rank(a) < rank(b) ? -1 : 1)),
      );
    };
    const pairs = (await Promise.all(scenarios.map(pairsOf))).flat();
    const turns = Array.from({ length: Math.max(...pairs.map((runs) => runs.length)) }, (_, turn) =>
      pairs.flatMap((runs) => runs[turn] ?? []),
    );
    return { points: points.size, turns };
  }

  /**
   * Runs several at a time, because each mostly waits for a lease or a timeout. The next begins only
   * when this process has time to spare, so a busy machine runs fewer.
   */
  async runAll(names: readonly RunName[], ended?: (outcome: Outcome) => void): Promise<Outcome[]> {
    const outcomes: Promise<Outcome>[] = [];
    let running = 0;
    const hasRoom = async () => running === 0 || ((await isCalm()) && running < MOST_AT_ONCE);
    for (const name of names) {
      while (!(await hasRoom()));
      const [scenario, fault, ...point] = name.split("/") as [ScenarioName, FaultName, string];
      const { needs, strike }: Fault = FAULTS[fault];
      running++;
      const outcome = this.#run(name, scenario, needs, { point: point.join("/"), strike });
      outcomes.push(outcome.finally(() => running--).then((one) => (ended?.(one), one)));
    }
    return Promise.all(outcomes);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#owned.disposeAsync();
  }

  async #list(scenario: ScenarioName, needs?: "outage"): Promise<string[]> {
    const { problems, points } = await this.#run(scenario, scenario, needs);
    if (problems.length === 0) return [...points];
    throw new Error(`${scenario} fails without a fault:\n${problems.join("\n")}`);
  }

  async #run(name: string, of: ScenarioName, needs: Fault["needs"], trap?: Trap): Promise<Outcome> {
    const { play, outage = 0 }: Scenario = SCENARIOS[of];
    const kind = needs === "cluster" ? "cluster" : "single";
    await using run = new Run(await (this.#sites[kind] ??= this.#open(kind)), trap);
    if (needs === "outage") run.outage = outage;
    const { problems } = run.ledger;
    await audited(run, play).catch((error: unknown) => problems.push(String(error)));
    return {
      name,
      isReached: run.struck !== undefined,
      problems: problems.length > 0 ? [...problems, ...new Set(run.log)] : [],
      points: trap ? [] : run.points,
    };
  }

  async #open(kind: "single" | "cluster"): Promise<Site> {
    // A client that learned of the other brokers could connect past its proxy.
    const config = { cluster: { no_advertise: true } };
    const started = kind === "single" ? await startBroker() : await startCluster({ config });
    const url = this.#owned.use(started).url.split(",")[0]!;
    const nats = await connect({ servers: url, maxReconnectAttempts: -1 });
    this.#owned.defer(() => nats.close());
    return { url, nats, manager: await jetstreamManager(nats, { timeout: 30_000 }) };
  }
}
