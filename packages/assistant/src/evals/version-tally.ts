import type { ConversationEntry, Rating, TurnDefinition, TurnEndEntry } from "@plexus/core";
import { endingOf, type TurnEnding } from "../log/details.ts";

/** The figures of the turns that have run with one version of an assistant. */
export interface VersionFigures {
  /**
   * The source of `name`. `label`: the option `version`. `digest`: a definition without that option. `unknown`: the turns name no
   * definition. `other`: all versions beyond the limit.
   */
  readonly kind: "label" | "digest" | "unknown" | "other";
  readonly name: string;
  readonly conversations: number;
  readonly turns: number;
  readonly outcomes: Readonly<Partial<Record<TurnEnding, number>>>;
  readonly costUsd: number;
  /** True if a model has no known price, so that `costUsd` is too low. */
  readonly unpriced: boolean;
  readonly medianMs: number;
  readonly p95Ms: number;
  /** The number of turns that have each rating now. */
  readonly feedback: Readonly<Record<Rating, number>>;
  /** The number of tool calls in these turns that people have approved, and that they have refused. */
  readonly approved: number;
  readonly refused: number;
  /** When the first and the last of the turns have ended, in ms since the epoch. */
  readonly firstAt: number;
  readonly lastAt: number;
}

/** One ended turn, with the rating and the approval decisions that people gave afterwards. */
export interface JudgedTurn extends Pick<TurnEndEntry, "costUsd" | "ms"> {
  readonly definition: TurnDefinition | undefined;
  readonly ending: TurnEnding;
  readonly unpriced: boolean;
  readonly at: number;
  readonly rating: Rating | null;
  approved: number;
  refused: number;
}

/** Maximum number of versions listed separately. Instructions that name the user give each user a different digest. */
const MAX_VERSIONS = 8;

/** Collects the turns of one conversation from its entries, the newest first. */
export class TurnsBackwards {
  readonly #turns = new Map<string, JudgedTurn>();
  readonly #ratings = new Map<string, Rating | null>();
  /** Whether each answered question was approved. */
  readonly #decisions = new Map<string, boolean>();
  readonly #since: number;

  constructor(since: number) {
    this.#since = since;
  }

  get turns(): JudgedTurn[] {
    return [...this.#turns.values()];
  }

  /**
   * Adds an entry. Returns false once earlier entries do not count: they are deleted, older than `since`, or copied by a fork or import.
   */
  take(entry: ConversationEntry, at: number): boolean {
    if (entry.type === "deleted") return false;
    if (entry.type === "note") return entry.mark !== "copied" && entry.mark !== "copying";
    if (entry.type === "feedback" && !this.#ratings.has(entry.turn)) {
      this.#ratings.set(entry.turn, entry.rating);
    } else if (entry.type === "answer" && !entry.ended) {
      this.#decisions.set(entry.id, entry.approved);
    } else if (entry.type === "question") {
      const [turn, approved] = [this.#turns.get(entry.turn), this.#decisions.get(entry.id)];
      // Count only this assistant's approval requests: not forms that the user fills in, nor requests of assistants used as tools.
      const isOwn = !entry.outputSchema && !entry.from && !entry.owed?.postponed;
      if (turn && isOwn && approved !== undefined) turn[approved ? "approved" : "refused"]++;
    } else if (entry.type === "turn-end") {
      if (at < this.#since) return false;
      const { definition, costUsd, ms, unpriced = false } = entry;
      const rating = this.#ratings.get(entry.turn) ?? null;
      const figures = { definition, ending: endingOf(entry), costUsd, unpriced, ms, at, rating };
      this.#turns.set(entry.turn, { ...figures, approved: 0, refused: 0 });
    }
    return true;
  }
}

interface Group extends Pick<VersionFigures, "kind" | "name"> {
  readonly turns: JudgedTurn[];
  readonly conversations: Set<number>;
}

/** Adds up the turns of conversations by version. The newest version comes first. */
export function figuresByVersion(conversations: readonly JudgedTurn[][]): VersionFigures[] {
  const groups = new Map<string, Group>();
  for (const [index, turns] of conversations.entries()) {
    for (const turn of turns) {
      const { kind, name } = versionOf(turn.definition);
      const key = `${kind} ${name}`;
      const group = groups.get(key) ?? { kind, name, turns: [], conversations: new Set() };
      groups.set(key, group);
      group.turns.push(turn);
      group.conversations.add(index);
    }
  }
  const ranked = [...groups.values()].toSorted(
    (a, b) => isLabel(b) - isLabel(a) || b.turns.length - a.turns.length,
  );
  const rest = ranked.splice(MAX_VERSIONS);
  const shown = ranked.map(figuresOf).toSorted((a, b) => b.firstAt - a.firstAt);
  if (rest.length === 0) return shown;
  const other = figuresOf({
    kind: "other",
    name: String(rest.length),
    turns: rest.flatMap(({ turns }) => turns),
    conversations: new Set(rest.flatMap((one) => Array.from(one.conversations))),
  });
  return [...shown, other];
}

const isLabel = ({ kind }: Group): number => Number(kind === "label");

function versionOf(definition: TurnDefinition | undefined): Pick<Group, "kind" | "name"> {
  if (definition === undefined) return { kind: "unknown", name: "" };
  const { version, digest } = definition;
  return version === undefined
    ? { kind: "digest", name: digest }
    : { kind: "label", name: version };
}

function figuresOf({ kind, name, turns, conversations }: Group): VersionFigures {
  const sum = (of: (turn: JudgedTurn) => number | boolean) =>
    turns.reduce((total, turn) => total + Number(of(turn)), 0);
  const outcomes: Partial<Record<TurnEnding, number>> = {};
  for (const { ending } of turns) outcomes[ending] = (outcomes[ending] ?? 0) + 1;
  const durations = Float64Array.from(turns, ({ ms }) => ms).toSorted();
  const times = Float64Array.from(turns, ({ at }) => at).toSorted();
  const percentile = (share: number) => durations[Math.ceil(share * turns.length) - 1]!;
  return {
    kind,
    name,
    conversations: conversations.size,
    turns: turns.length,
    outcomes,
    costUsd: sum(({ costUsd }) => costUsd),
    unpriced: turns.some(({ unpriced }) => unpriced),
    medianMs: percentile(0.5),
    p95Ms: percentile(0.95),
    feedback: {
      up: sum(({ rating }) => rating === "up"),
      down: sum(({ rating }) => rating === "down"),
    },
    approved: sum(({ approved }) => approved),
    refused: sum(({ refused }) => refused),
    firstAt: times[0]!,
    lastAt: times.at(-1)!,
  };
}
