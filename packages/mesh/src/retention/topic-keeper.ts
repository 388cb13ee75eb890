import { NO_WORK, isMeshError, sleep } from "@plexus/core";
import type { Features } from "../features.ts";
import { ifAllowed } from "../runtime/if-allowed.ts";
import type { Keeper, Room } from "../messaging/topics/services.ts";
import { readList, type StreamInfo } from "../transport/jetstream/broker-api.ts";
import { limitsOf, migrationOf, type TopicLimits } from "../transport/stores/topic-limits.ts";
import { placeOf } from "../transport/stores/topic-place.ts";
import { TOPIC } from "../transport/stores/topic-store.ts";
import { tryUpdate } from "../transport/streams/streams.ts";

/** The longest time between two looks at all topics of the mesh. */
const LOOK_MS = 600_000;
/** The time between two looks at a topic with `maxBytes`, whose publishers may wait for room. */
const SIZED_LOOK_MS = 2_000;
/** Handled events go if a topic is beyond the first share of `maxBytes`, down to the second. */
const [HIGH, LOW] = [0.85, 0.75];
/** Handled events go once the oldest is this much over `keep`, so that one look serves many. */
const OVERDUE = 1.01;
const ROOM_PAUSE_MS = 250;

type Trim = (topic: string, info: StreamInfo, excessBytes: number) => Promise<Room>;

/**
 * Applies `keep` and `maxBytes`, which the broker cannot, because they spare unhandled events. Each
 * process without a role does so. They need no lease: a purge up to a sequence can be repeated.
 */
export class TopicKeeper implements Keeper {
  readonly #session: Features;
  readonly #watched = new Set<string>();
  readonly #timers = new Set<NodeJS.Timeout>();
  /** Undefined while this process deletes nothing. */
  #trim: Trim | undefined;

  constructor(session: Features) {
    this.#session = session;
  }

  /** Looks after all topics of the mesh until the session ends, also those that nobody uses. */
  start(trim: Trim): void {
    if (this.#session.requireOpen().link.refusals.role) return;
    this.#trim = trim;
    this.#later(LOOK_MS, async () => {
      const { services } = this.#session.topics;
      const subject = services.runtime.subjects.skipped("*", "*");
      const list = () => readList<StreamInfo>(services.js, "STREAM.LIST", { subject });
      for (const info of (await ifAllowed(services, "STREAM.LIST", list))?.found ?? [])
        await this.#look(info).catch((error: unknown) => this.#failed(error));
      return LOOK_MS;
    });
  }

  /** Repeats further work as often as that, in a process that {@link start} has started. */
  repeat(work: () => Promise<void>): void {
    const { log } = this.#session.requireOpen();
    const failed = (err: unknown) => log.debug({ err }, "copies are deleted later");
    this.#later(LOOK_MS, () =>
      work()
        .catch(failed)
        .then(() => LOOK_MS),
    );
  }

  readonly watch = (stream: string, limits: TopicLimits): void => {
    if (this.#watched.has(stream) || pauseFor(limits) === LOOK_MS) return;
    this.#watched.add(stream);
    this.#later(pauseFor(limits), async () => {
      const info = await this.#session.topics.services.js.info(stream);
      await this.#look(info);
      return pauseFor(limitsOf(info.config));
    });
  };

  async makeRoom(stream: string, bytes: number): Promise<Room> {
    try {
      const info = await this.#session.topics.services.js.info(stream);
      const { makesRoom, maxBytes } = limitsOf(info.config);
      if (!makesRoom || bytes > maxBytes) return { isFull: true };
      if (info.state.bytes + bytes <= maxBytes) return { isFull: false };
      if (this.#trim) return await this.#look(info, bytes);
    } catch (error) {
      this.#failed(error);
    }
    await sleep(ROOM_PAUSE_MS); // an admin's process may make room meanwhile
    return { isFull: false };
  }

  close(): void {
    this.#trim = undefined;
    for (const timer of this.#timers) clearTimeout(timer);
  }

  /** Migrates a topic's stream, and deletes what is due. @param added the size of a waiting event */
  async #look(info: StreamInfo, added = 0): Promise<Room> {
    const { config, state } = info;
    const { store, runtime } = this.#session.topics.services;
    const topic = config.metadata?.[TOPIC] ?? "";
    const hasEvents = config.name === store.stream(topic) && placeOf(config).stream === undefined;
    const trim = this.#trim;
    if (!hasEvents || !trim) return { isFull: true };
    const migration = migrationOf(config);
    if (migration) await tryUpdate(runtime.link, config.name, migration);
    const { keepMs, maxBytes, makesRoom } = limitsOf(config);
    const isOld =
      Date.parse(info.ts!) - Date.parse(state.first_ts) > (keepMs || Infinity) * OVERDUE;
    const isLarge = makesRoom && state.bytes + added > HIGH * maxBytes;
    if (state.messages === 0 || !(isOld || isLarge)) return { isFull: false };
    return trim(topic, info, isLarge ? state.bytes + added - LOW * maxBytes : 0);
  }

  /** Repeats `look`, which returns the longest pause. Chance keeps the processes apart. */
  #later(pauseMs: number, look: () => Promise<number>): void {
    if (!this.#trim) return;
    const repeat = async () => {
      if (this.#session.closing) return;
      if (!this.#session.requireOpen().link.connected) return this.#later(pauseMs, look);
      const nextMs = await look().catch((error: unknown) => {
        this.#failed(error);
        return pauseMs;
      });
      this.#later(nextMs, look);
    };
    const timer = setTimeout(
      () => {
        this.#timers.delete(timer);
        void NO_WORK.run(repeat);
      },
      pauseMs * (0.5 + Math.random() / 2),
    );
    this.#timers.add(timer.unref());
  }

  #failed(err: unknown): void {
    if (this.#session.closing) return;
    const { log } = this.#session.requireOpen();
    if (!isMeshError(err, "UNAUTHORIZED"))
      return log.debug({ err }, "handled events are deleted later");
    this.#trim = undefined;
    log.warn({ err }, "This user may not delete handled events. Keep an admin's process running.");
  }
}

function pauseFor({ keepMs, makesRoom }: TopicLimits): number {
  return Math.min(makesRoom ? SIZED_LOOK_MS : LOOK_MS, (keepMs || Infinity) / 4);
}
