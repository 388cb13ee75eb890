import { singleFlight } from "../../base/single-flight.ts";
import { listenerNamed } from "../listeners/subscription.ts";
import { OpenWorkReader, isAbandoned, type Release } from "./open-work.ts";

/** The result of a host's check of its agent's open work, which runs no handler. */
export interface ReleaseCheck {
  /** How many tasks and events it has read, and how many are open. */
  readonly checked: number;
  readonly open: number;
  readonly problems: readonly { readonly text: string; readonly remedy: string }[];
}

const BOUNDS = { limit: 1_000, bytes: 8 * 1024 * 1024 };
const MOST_NAMED = 5;
const FIRST_LOOK_MS = 2_000;
const REFUSED =
  "Keep a host of the earlier code until they have ended, or make the contract accept them.";
const LEFT = "Host that agent with that capability until they have ended, or cancel them.";

/** Compares an agent's open work with its contract. */
async function checkRelease(release: Release): Promise<ReleaseCheck> {
  const { contract, tasks } = release;
  const reader = new OpenWorkReader(release, BOUNDS);
  const refused = new Map<string, { why: string; ids: string[] }>();
  const left = new Map<string, string[]>();
  let [checked, unreadable] = [0, 0];
  for await (const work of reader.read()) {
    if (work.is === "unreadable") unreadable++;
    else checked++;
    if (work.is === "refused")
      refused.getOrInsertComputed(work.queue, () => ({ why: work.why, ids: [] })).ids.push(work.id);
    // The hosts of one agent may offer different capabilities, so only a former agent counts.
    const isOfFormer = work.is === "left" && !work.queue.startsWith(`${contract.name}.`);
    if (isOfFormer && isAbandoned(release, work.queue))
      left.getOrInsertComputed(work.queue, () => []).push(work.id);
  }
  const open = checked + unreadable + reader.skipped;
  const among = `of ${checked} open tasks and events${open > checked ? ` (${open} are open in all)` : ""}`;
  // Any process may ask for this check, and a schema's message can quote the input.
  const isPrivate = tasks.runtime.trust !== undefined || contract.forgettable;
  const problems = [
    ...Array.from(refused, ([queue, { why, ids }]) => ({
      text: `The input of ${ids.length} ${among} does not fit the schema of ${queue} in version ${contract.version}: ${named(ids)} (${isPrivate ? "plexus replay --open says why" : why}).`,
      remedy: REFUSED,
    })),
    ...Array.from(left, ([queue, ids]) => ({
      text: `${ids.length} ${among} wait for ${queue}, which ${contract.name} does not take over: ${named(ids)}.`,
      remedy: LEFT,
    })),
  ];
  return { checked, open, problems };
}

function named(ids: readonly string[]): string {
  return ids.slice(0, MOST_NAMED).join(", ") + (ids.length > MOST_NAMED ? ", …" : "");
}

/**
 * Warns of open work that a starting host cannot continue. It looks again when the last host of a
 * replaced agent has left, because that host may have submitted tasks until then.
 */
export class ReleaseWatch {
  /** Checks now. */
  readonly check: () => Promise<ReleaseCheck>;
  readonly #release: Release;
  #timer: NodeJS.Timeout | undefined;
  #unwatch: (() => void) | undefined;

  constructor(release: Release) {
    this.#release = release;
    this.check = singleFlight(() => checkRelease(release));
  }

  start(): void {
    const { contract, tasks } = this.#release;
    const { directory } = tasks.runtime;
    const replaced = Object.values(contract.capabilities).map(({ on }) => on?.replaces);
    const formers = replaced.flatMap((name) => listenerNamed(name)?.agent ?? []);
    this.#lookSoon();
    if (formers.length === 0) return;
    this.#unwatch ??= directory.watch(({ type, instance: { agent } }) => {
      const wasLastHost = type === "left" && !directory.has(agent);
      if (wasLastHost && formers.includes(agent)) this.#lookSoon();
    });
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#unwatch?.();
    this.#unwatch = undefined;
  }

  #lookSoon(): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => void this.#look(), FIRST_LOOK_MS).unref();
  }

  async #look(): Promise<void> {
    const { log } = this.#release.tasks.runtime;
    const agent = this.#release.contract.name;
    try {
      for (const { text, remedy } of (await this.check()).problems)
        log.warn({ agent }, `${text} ${remedy}`);
    } catch (err) {
      log.debug({ err, agent }, "open work is not compared with the contract");
    }
  }
}
