import type { StreamInfo } from "@nats-io/jetstream";
import { subjectMatches } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Link } from "../connection/link.ts";

/** The leader's age is read at this interval while a request is unanswered. */
const SLOW_MS = 200;
const ANSWER_MS = 1_000;
const TAKEOVER_MS = 100; // time for an elected leader to subscribe, and for the others to learn of it
const TO_LEADER = /\.API\.STREAM\.(?:INFO|MSG\.GET|PURGE)\.([^.]+)$/;

interface Answer {
  readonly ts: string;
  readonly cluster?: { readonly leader_since?: string };
}

interface ReplicatedStream {
  readonly name: string;
  readonly subjects: readonly string[];
  askedMs: number;
  /** The broker's time of the last known election, which identifies it. */
  election: string | undefined;
  /** The latest local time at which a new leader may have begun to take requests. */
  electedMs: number;
}

const ofLinks = new WeakMap<Link, LeaderChanges>();

/**
 * Tells a lost request from a slow one. A stream's leader that steps down drops its open requests
 * without an answer, and so do the followers until they have elected another.
 */
export class LeaderChanges {
  readonly #link: Link;
  readonly #streams = new Map<string, ReplicatedStream>();
  /** The stream of each slow request, cached because an overloaded process has thousands. */
  readonly #targets = new WeakMap<object, ReplicatedStream | null>();

  private constructor(link: Link) {
    this.#link = link;
  }

  static of(link: Link): LeaderChanges {
    return ofLinks.getOrInsertComputed(link, () => new LeaderChanges(link));
  }

  /** Registers a stream whose info this user may read. */
  add({ config, cluster }: StreamInfo): void {
    const { name, num_replicas } = config;
    const subjects = config.subjects ?? []; // a mirror has none
    if (num_replicas < 2 || this.#streams.has(name)) return;
    const election = cluster?.leader_since;
    this.#streams.set(name, { name, subjects, election, askedMs: -Infinity, electedMs: -Infinity });
  }

  /** True if an open request is older than its stream's leader. Call it periodically. */
  hasLost(request: { readonly subject: string }, sentMs: number): boolean {
    const now = nowMs();
    if (now - sentMs < SLOW_MS) return false;
    const stream = this.#targets.getOrInsertComputed(
      request,
      () => this.#streamOf(request.subject) ?? null,
    );
    if (stream === null) return false;
    if (sentMs < stream.electedMs) return true;
    // A stream without a leader does not answer, so a later call asks again.
    if (now - stream.askedMs >= SLOW_MS) this.#ask(stream).catch(() => undefined);
    return false;
  }

  #streamOf(subject: string): ReplicatedStream | undefined {
    const name = TO_LEADER.exec(subject)?.[1];
    if (name !== undefined) return this.#streams.get(name);
    const matches = (pattern: string) => subjectMatches(pattern, subject);
    return [...this.#streams.values()].find(({ subjects }) => subjects.some(matches));
  }

  async #ask(stream: ReplicatedStream): Promise<void> {
    const { api, connection } = this.#link;
    stream.askedMs = nowMs();
    const subject = `${api}.STREAM.INFO.${stream.name}`;
    const answer = await connection.request(subject, "", { timeout: ANSWER_MS });
    const { ts, cluster } = answer.json<Answer>();
    if (cluster?.leader_since === undefined) return;
    const electedMs = nowMs() - (Date.parse(ts) - Date.parse(cluster.leader_since)) + TAKEOVER_MS;
    // A slow answer makes the leader seem younger, so the earliest estimate is the best.
    if (cluster.leader_since === stream.election && electedMs > stream.electedMs) return;
    stream.election = cluster.leader_since;
    stream.electedMs = electedMs;
  }
}
