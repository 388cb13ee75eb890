import { didYouMean } from "@plexus/core";
import {
  halt,
  nameOf,
  resume,
  targetOf,
  type HaltOptions,
  type HaltSubject,
} from "../runtime/halts/requests.ts";
import { capabilitiesOf } from "../runtime/membership/described.ts";
import { Backlogs, type Backlog } from "../observation/monitor/backlog.ts";
import type { Halt } from "../runtime/halts.ts";
import type { Session } from "../session.ts";

/** The task queue of an agent. */
export interface Queue extends Backlog {
  /** The number of the agent's live instances. */
  readonly instances: number;
  /** The pauses that apply to all or part of this queue. */
  readonly pauses: readonly Halt[];
}

/** The queues in which tasks wait. */
export class MeshQueues {
  readonly #session: Session;
  readonly #backlogs = new Backlogs();

  constructor(session: Session) {
    this.#session = session;
  }

  /** Lists the queue of each agent whose tasks this process may read, whether or not the agent is hosted. */
  async list(): Promise<Queue[]> {
    const { tasks, directory } = this.#session;
    const found = await this.#session.explained(
      tasks.inAllStreams((one) => this.#backlogs.read(one)),
    );
    const instances = new Map(directory.counts());
    // An agent that is being isolated has tasks in two streams, so add both up.
    return Array.from(
      Map.groupBy(found, ({ agent }) => agent),
      ([agent, parts]) => ({
        agent,
        backlog: parts.reduce((sum, { backlog }) => sum + backlog, 0),
        delayed: parts.reduce((sum, { delayed }) => sum + delayed, 0),
        ...(parts.some(({ paused }) => paused) && {
          paused: parts.reduce((sum, { paused = 0 }) => sum + paused, 0),
        }),
        ...(parts.some(({ resting }) => resting) && {
          resting: parts.reduce((sum, { resting = 0 }) => sum + resting, 0),
        }),
        oldestMs: Math.max(...parts.map(({ oldestMs }) => oldestMs)),
        instances: instances.get(agent) ?? 0,
        pauses: this.pauses().filter((pause) => (pause.agent ?? agent) === agent),
      }),
    ).toSorted((a, b) => (a.agent < b.agent ? -1 : 1));
  }

  /**
   * Stops hosts from starting tasks of an agent, a capability (`"desk.settle"`) or the mesh (`"*"`). Unlike a halt, a pause cancels nothing
   * and refuses nothing: tasks can be submitted, and calls are answered.
   */
  async pause(subject: HaltSubject, options: Omit<HaltOptions, "finish"> = {}): Promise<Halt> {
    const { directory, log } = this.#session.requireNotClosing();
    await this.#session.registry.ensureExists();
    const pause = await halt(this.#session, subject, options, "pauses");
    for (const {
      info: { agent, instance, obeysPauses },
    } of directory.peers()) {
      if (!obeysPauses && (pause.agent ?? agent) === agent)
        log.warn(
          { agent, instance },
          `${instance} does not obey pauses, and goes on taking tasks: stop its process`,
        );
    }
    const doubt = await this.#doubt(pause);
    if (doubt) log.warn({ pause: nameOf(pause) }, doubt);
    return pause;
  }

  /** Ends and returns the pause of exactly this subject. Resolves with undefined if there was none. */
  async resume(subject: HaltSubject): Promise<Halt | undefined> {
    const { log } = this.#session.requireNotClosing();
    const ended = await resume(this.#session, subject, "pauses");
    const target = targetOf(subject);
    const name = nameOf(target);
    const others = this.pauses().filter((one) => nameOf(one) !== name);
    const holding = others.filter(
      (one) => overlap(one.agent, target.agent) && overlap(one.capability, target.capability),
    );
    for (const pause of holding.map(nameOf))
      log.warn(
        { pause },
        `the pause of ${pause} still holds tasks of ${name}: resume "${pause}" to end it`,
      );
    if (!ended && holding.length === 0) {
      const near = didYouMean(name, others.map(nameOf));
      if (near) log.warn({ pause: name }, `${name} is not paused.${near}`);
    }
    return ended;
  }

  /** Returns the pauses that are in force. */
  pauses(): readonly Halt[] {
    return this.#session.requireOpen().halts.pauses;
  }

  /** Returns a warning if the pause may have no effect. The pause stays in force, because the hosts may be down on purpose. */
  async #doubt(pause: Halt): Promise<string | undefined> {
    const { agent, capability } = pause;
    if (agent === undefined) return undefined;
    const name = nameOf(pause);
    const hosts = new Map<string, string>();
    for (const { info } of this.#session.directory.peers()) {
      hosts.set(info.agent, info.instance);
      for (const one of info.capabilities) hosts.set(`${info.agent}.${one}`, info.instance);
    }
    const host = hosts.get(name);
    if (!host)
      return `${name} is paused, but no process hosts it now.${didYouMean(name, [...hosts.keys()])}`;
    const offered = await capabilitiesOf(this.#session.requireOpen(), host);
    if (
      !offered ||
      Object.entries(offered).some(([one, { durable }]) => durable && overlap(capability, one))
    )
      return undefined;
    return `${name} is not durable, so its pause holds nothing. To refuse calls, halt it.`;
  }
}

/** Whether two names match, where undefined matches any name. */
const overlap = (a: string | undefined, b: string | undefined): boolean => (a ?? b) === (b ?? a);
