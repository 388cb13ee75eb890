import type { RunningTurn } from "./running-turn.ts";
import { stepNote } from "./notes.ts";

/** Records how a prompt had to be reduced before a model accepted it. Later turns start from this, and skip the refused attempts. */
export interface PromptReduction {
  /** Identifies the model, by its deployments, to which this record applies. Another model gets the whole history again. */
  readonly model: string;
  /** When the model accepted or finally refused the reduced prompt, in milliseconds since the epoch. */
  readonly at: number;
  /** The estimated tokens that the model's context holds. */
  readonly room?: number;
  /** The keys of the messages, files and tool results that were left out of the prompt because the model refused them. */
  readonly omitted: readonly string[];
  /** The subset of `omitted` that may have been blamed wrongly, and that the next turn sends to the model again. */
  readonly doubtful: readonly string[];
}

/** Content that a model refused is sent again after this many ms, because a link may work again or a setting may have been fixed. */
const REDUCTION_TTL_MS = 3_600_000;
/** Maximum number of models for which refused prompt content is remembered. Hand-offs move a conversation between a few models. */
const MAX_MODELS = 4;

export const REDUCTION = stepNote<PromptReduction>(/^lessons\.|^refused$/);

/** The effect name under which a step records how its prompt was reduced before the model accepted it. */
export const reductionEffect = (step: number): string => `lessons.${step}`;

/** The effect name under which a turn records the content to blame, when the model has refused every reduced prompt. */
export const REFUSED_EFFECT = "refused";

/** Adds a turn's records of refused prompt content to the conversation's. They replace older records about the same model. */
export function withReductionsOf(
  turn: RunningTurn,
  hasFailed: boolean,
  older: readonly PromptReduction[] = [],
): readonly PromptReduction[] {
  let all = older;
  for (const step of [...turn.earlier, turn].flatMap(({ steps }) => steps)) {
    const reduction = REDUCTION.in(step);
    if (!reduction || (step.effect === REFUSED_EFFECT && !hasFailed)) continue;
    all = [...all.filter(({ model }) => model !== reduction.model), reduction].slice(-MAX_MODELS);
  }
  return all;
}

/**
 * Looks up the prompt content that a model has refused. Content whose record has expired or concerns another model is sent again, but is
 * omitted first after a new refusal.
 * @param now `Infinity` makes all records expire
 */
export function recall(all: readonly PromptReduction[], model: string, now: number) {
  const own = all.find((one) => one.model === model);
  if (own === undefined) return { omitted: [], suspects: all.flatMap((one) => one.omitted) };
  if (now - own.at >= REDUCTION_TTL_MS) return { omitted: [], suspects: own.omitted };
  const doubtful = new Set(own.doubtful);
  const omitted = own.omitted.filter((key) => !doubtful.has(key));
  return { room: own.room, omitted, suspects: own.doubtful };
}
