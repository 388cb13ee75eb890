import { gateName, loopEffectOf, toJson, type RecordOrigin } from "@plexus/core";
import { type LoopTurn } from "../durable/dead-letters/loop-records.ts";

/** The result of an effect or a durable loop that `--run` names, as plain JSON. */
export interface EffectResult {
  readonly name: string;
  /** Identifies it within the task. */
  readonly id: string;
  /** The result of an effect. */
  readonly value?: unknown;
  /** The model's answers in a loop. */
  readonly turns?: LoopTurn[];
  /** The tools for whose calls a loop has asked a person. */
  readonly approvals?: string[];
}

export function resultId(name: string, { input = "", within = "" }: RecordOrigin): string {
  return `${within}/${name}@${input}`;
}

/** Collects the results of one execution, and joins the effects of each loop into one. */
export class Results {
  readonly #effects: EffectResult[] = [];
  readonly #loops = new Map<string, Required<Omit<EffectResult, "value">>>();

  /** Call it in the order in which the effects have ended. */
  add(name: string, origin: RecordOrigin, value: unknown): void {
    const part = loopEffectOf(name);
    if (part === undefined)
      return void this.#effects.push({ name, id: resultId(name, origin), value: toJson(value) });
    const id = `${resultId(part.loop, origin)} loop`;
    const begin = () => ({ name: part.loop, id, turns: [], approvals: [] });
    const { turns, approvals } = this.#loops.getOrInsertComputed(id, begin);
    if (part.phase === "model") {
      const { text, toolCalls, finishReason } = value as LoopTurn;
      turns.push(toJson({ text, toolCalls, finishReason }) as LoopTurn);
    }
    const call = turns[part.step - 1]?.toolCalls[part.index];
    if (call && part.suffix === gateName("", "approval")) approvals.push(call.name);
  }

  /** Returns a copy, because other branches of a stopped handler may still add results. */
  list(): EffectResult[] {
    return structuredClone([...this.#effects, ...this.#loops.values()]);
  }
}
