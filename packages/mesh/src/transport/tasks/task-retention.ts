import { DiscardPolicy, type StreamConfig, type StreamInfo } from "@nats-io/jetstream";
import { toMeshError, toMs, type Duration } from "@plexus/core";
import type { Logger } from "../../base/log.ts";
import type { Link } from "../connection/link.ts";
import type { Retention } from "./task-store.ts";
import { ageMsOf, giveAge, whoseAge } from "../streams/stream-age.ts";
import { Streams, tryUpdate } from "../streams/streams.ts";

const DEFAULTS = { results: "1d", deadLetters: 0 } as const;
/** The age that releases up to 0.9.0 gave to the stream of dead letters by default. */
const FORMER_LETTERS_NS = 14 * 86_400e9;
const FLAGS = { results: "--results", deadLetters: "--dead-letters" } as const;
type Kind = keyof typeof DEFAULTS;

/** Applies the `tasks` option: the max ages of new streams, and of existing ones if that deletes nothing and overrules no other choice. */
export function taskRetention(
  link: Link,
  log: Logger,
  options: { readonly [K in Kind]?: Duration },
): Retention {
  const warned = new Set<Kind | "effects" | "expiry">();

  /** Applies one option to an existing stream, and resolves with the stream's resulting max age. */
  async function settle(option: Kind, found: StreamInfo): Promise<number> {
    const keptMs = ageMsOf(found);
    const wanted = options[option];
    if (wanted === undefined) return keptMs;
    const wantedMs = toMs(wanted);
    // An option of 14 days is recorded, so that processes without it leave the age alone.
    if (Math.abs(keptMs - wantedMs) < 1) {
      if (hasFormerAge(found.config) && !link.refusals.role) await apply(link, found, wantedMs);
      return keptMs;
    }
    const why = objection(link, found, option, wantedMs) ?? (await apply(link, found, wantedMs));
    if (why === undefined) return wantedMs;
    if (!warned.has(option)) {
      const age = `${wantedMs / 1_000}s`;
      const text = `tasks.${option} is not applied, because ${why}. The streams keep them ${keptMs ? `for ${keptMs / 1_000} s` : "forever"}. An admin changes that with: plexus prune ${FLAGS[option]} ${age} --yes`;
      log.warn({ option, keptMs }, text);
    }
    warned.add(option);
    return keptMs;
  }

  return {
    resultsMs: toMs(options.results ?? DEFAULTS.results),
    deadLettersMs: toMs(options.deadLetters ?? DEFAULTS.deadLetters),
    async settle({ results, deadLetters, effects }) {
      if (!(await removeAge(link, effects)) && !warned.has("effects")) {
        warned.add("effects");
        const text = `Stream ${effects.config.name} deletes effects after ${ageMsOf(effects) / 1_000} s, so a task that waits longer repeats them. This user may not change that. An admin does it with plexus auth push, or plexus auth provision.`;
        log.warn({ keptMs: ageMsOf(effects) }, text);
      }
      if (options.deadLetters !== undefined) await settle("deadLetters", deadLetters);
      else if (!(await keepLetters(link, deadLetters)) && !warned.has("expiry")) {
        warned.add("expiry");
        const text = `Stream ${deadLetters.config.name} deletes dead letters after 14 days, and this user may not change that. An admin does it with plexus auth push, or plexus auth provision.`;
        log.warn({ keptMs: ageMsOf(deadLetters) }, text);
      }
      return settle("results", results);
    },
  };
}

/**
 * Removes the age that earlier releases gave to the stream of effects, which would delete the effects of tasks that have not ended.
 * Returns false if the age stays, as it does for a user who may not change streams.
 */
export async function removeAge(link: Link, effects: StreamInfo): Promise<boolean> {
  return ageMsOf(effects) === 0 || tryUpdate(link, effects.config.name, { max_age: 0 });
}

/** True if a stream of dead letters has the age of an earlier release, which nobody has chosen. */
export function hasFormerAge(config: StreamConfig): boolean {
  return config.max_age === FORMER_LETTERS_NS && whoseAge({ config }) === undefined;
}

/** Removes that age. Returns false if it stays, as it does for a user who may not change streams. */
async function keepLetters(link: Link, { config }: StreamInfo): Promise<boolean> {
  const settings = { max_age: 0, discard: DiscardPolicy.New };
  return !hasFormerAge(config) || tryUpdate(link, config.name, settings);
}

function objection(
  link: Link,
  info: StreamInfo,
  option: Kind,
  wantedMs: number,
): string | undefined {
  const { role } = link.refusals;
  if (role) return `role ${role.name} may not change streams`;
  if (whoseAge(info) === "prune") return "a prune has set the age";
  const keptMs = ageMsOf(info);
  if ((wantedMs || Infinity) > (keptMs || Infinity)) return undefined;
  const isDefault = option === "deadLetters" && hasFormerAge(info.config);
  if (whoseAge(info) || (keptMs !== toMs(DEFAULTS[option]) && !isDefault))
    return "a longer age was chosen before";
  return info.state.messages > 0 ? "a shorter age would delete what is stored" : undefined;
}

/** Sets a stream's max age. A failure resolves with its reason instead of rejecting, because tasks work regardless. */
async function apply(link: Link, info: StreamInfo, ageMs: number): Promise<string | undefined> {
  try {
    await giveAge(new Streams(link), info, ageMs, "option");
    return undefined;
  } catch (error) {
    return `the broker has refused it (${toMeshError(error).message})`;
  }
}
