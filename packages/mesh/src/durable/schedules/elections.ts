import { NO_WORK, SCHEDULES_OF, type MeshError } from "@plexus/core";
import type { Election } from "../../data/leases/election.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { Session } from "../../session.ts";

/** The lease time of a schedule leader: how long other processes wait for a leader that has stopped responding. */
export const TERM_MS = 3_000;

type Lead = (agent: string, term: AbortSignal) => Promise<void>;

/**
 * Joins the leader election for the schedules of each agent that this process hosts. Finding out which agents have schedules costs no
 * broker request: the process's role lists them, or else the record of halts, which every process watches.
 */
export class ScheduleElections {
  readonly #session: Session;
  readonly #runtime: Runtime;
  readonly #lead: Lead;
  readonly #elections = new Map<string, Election>();
  /** The agent name of each instance that this process hosts. */
  readonly #hosted = new Map<string, string>();
  readonly #serving = new Set<object>();

  constructor(session: Session, lead: Lead) {
    this.#session = session;
    this.#runtime = session.requireOpen();
    this.#lead = lead;
    this.#runtime.halts.watch(() => void this.#review());
    session.directory.watch(({ type, instance: { instance, agent } }) => {
      if (!instance.startsWith(`${session.client}-`)) return;
      if (type === "left") this.#hosted.delete(instance);
      else this.#hosted.set(instance, agent);
      void this.#review();
    });
  }

  /** True if this process has joined the election for an agent's schedules. */
  has(agent: string): boolean {
    return this.#elections.has(agent);
  }

  /** Also joins the elections of agents that this process does not host, until the result is disposed. */
  serve(): AsyncDisposable {
    const serving = {
      [Symbol.asyncDispose]: (): Promise<void> => {
        this.#serving.delete(serving);
        return this.#review();
      },
    };
    this.#serving.add(serving);
    void this.#review();
    return serving;
  }

  /** Tells an agent's current and future hosts that the agent has schedules. */
  async announce(agent: string): Promise<void> {
    const { halting, registry } = this.#session;
    if (this.#runtime.link.refusals.role) return;
    await registry.ensureExists();
    await halting.change("scheduled", (now) => (now.includes(agent) ? now : [...now, agent]));
    await halting.keep();
  }

  #scheduled(): readonly string[] {
    const { link, trust, halts } = this.#runtime;
    if (!link.refusals.role) return halts.scheduled;
    return Object.keys(trust?.directory.roles[trust.principal.role] ?? {})
      .filter((scope) => scope.startsWith(SCHEDULES_OF))
      .map((scope) => scope.slice(SCHEDULES_OF.length));
  }

  /** Joins the election of the process that fires an agent's schedules. If the broker refuses, reports that until there is a leader. */
  #stand(agent: string): Election {
    const { obstacles } = this.#runtime.link.refusals;
    const refused = (error: MeshError): void => {
      if (!election.leader) obstacles.note({ stops: "schedules", agent }, error, election);
    };
    const election: Election = this.#session.leases.elect(SCHEDULES_OF + agent, {
      ttl: TERM_MS,
      onElected: ({ signal }) => this.#lead(agent, signal),
      onRefused: refused,
      onLimit: refused,
    });
    election.watch((leader) => leader && obstacles.release(election));
    return election;
  }

  async #review(): Promise<void> {
    const { closing, log } = this.#session;
    const scheduled = this.#scheduled();
    const wanted = (agent: string): boolean =>
      !closing && (this.#serving.size > 0 || [...this.#hosted.values()].includes(agent));
    for (const agent of scheduled.filter((one) => !this.has(one) && wanted(one))) {
      this.#elections.set(
        agent,
        NO_WORK.run(() => this.#stand(agent)),
      ); // leave the scope of any handler that has set the schedule
    }
    const resigning = [...this.#elections].map(async ([agent, election]) => {
      if (wanted(agent)) return;
      this.#elections.delete(agent);
      this.#runtime.link.refusals.obstacles.release(election);
      await election.resign();
    });
    await Promise.all(resigning).catch((err: unknown) =>
      log.warn({ err }, "an election for schedules is not left"),
    );
  }
}
