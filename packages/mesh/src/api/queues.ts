import { halt, resume, type HaltOptions, type HaltSubject } from "../halts/requests.ts";
import { Backlogs, type Backlog } from "../monitor/backlog.ts";
import type { Halt } from "../runtime/halts.ts";
import type { Session } from "../session.ts";

/** The queue of an agent. */
export interface Queue extends Backlog {
  /** Live instances. */
  readonly instances: number;
  /** The pauses that hold all or some of it. */
  readonly pauses: readonly Halt[];
}

/** The queues in which tasks wait. */
export class MeshQueues {
  readonly #session: Session;
  readonly #backlogs = new Backlogs();

  constructor(session: Session) {
    this.#session = session;
  }

  /** The queue of each agent whose tasks this process may read, hosted or not. */
  async list(): Promise<Queue[]> {
    const { tasks, directory } = this.#session;
    const found = await this.#session.explained(
      tasks.inAllStreams((one) => this.#backlogs.read(one)),
    );
    const instances = new Map(directory.counts());
    // An agent that is being isolated is in two streams.
    return [...Map.groupBy(found, ({ agent }) => agent)]
      .map(([agent, parts]) => ({
        agent,
        backlog: parts.reduce((sum, { backlog }) => sum + backlog, 0),
        delayed: parts.reduce((sum, { delayed }) => sum + delayed, 0),
        oldestMs: Math.max(...parts.map(({ oldestMs }) => oldestMs)),
        instances: instances.get(agent) ?? 0,
        pauses: this.pauses().filter((pause) => (pause.agent ?? agent) === agent),
      }))
      .toSorted((a, b) => (a.agent < b.agent ? -1 : 1));
  }

  /**
   * Begins no further task of an agent, a capability (`"desk.settle"`) or the mesh (`"*"`). Unlike a halt, it cancels nothing and
   * refuses nothing: tasks can be submitted, and calls are answered.
   */
  async pause(subject: HaltSubject, options: Omit<HaltOptions, "finish"> = {}): Promise<Halt> {
    const { directory, log } = this.#session.requireNotClosing();
    await this.#session.registry.demand();
    const pause = await halt(this.#session, subject, options, "pauses");
    for (const {
      info: { agent, instance, obeysPauses },
    } of directory.peers()) {
      if (!obeysPauses && (pause.agent ?? agent) === agent)
        log.warn(
          { agent, instance },
          `${instance} is of an older version and goes on taking tasks: halt or drain it`,
        );
    }
    return pause;
  }

  /** Ends the pause of exactly this, and resolves with it; undefined: there was none. */
  async resume(subject: HaltSubject): Promise<Halt | undefined> {
    this.#session.requireNotClosing();
    return resume(this.#session, subject, "pauses");
  }

  /** What is paused. */
  pauses(): readonly Halt[] {
    return this.#session.requireOpen().halts.pauses;
  }
}
