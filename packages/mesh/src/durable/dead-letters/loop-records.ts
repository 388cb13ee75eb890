import {
  canonicalJson,
  loopEffectOf,
  loopNames,
  toJson,
  type EffectRecord,
  type LoopCall,
  type LoopEffect,
} from "@plexus/core";

/** The recorded fields of a model's answer that a replay reads. */
export interface LoopTurn {
  readonly text: string;
  readonly toolCalls: readonly LoopCall[];
  readonly finishReason?: string;
}

/** A recorded call, with the name of its result's record. */
interface RecordedCall {
  readonly id: string;
  readonly key: string;
  readonly record: string;
}

type Records = Pick<ReadonlyMap<string, EffectRecord>, "get">;

/** The entries of `--run` that choose an effect. A loop's name chooses all its effects. */
export function choosing(run: readonly string[], name: string): string[] {
  const loop = loopEffectOf(name)?.loop;
  return run.filter((one) => {
    // Earlier releases knew a loop only by its steps, such as `ask.1.model`.
    const step = loopEffectOf(one);
    if (step?.phase === "model") return step.loop === loop;
    return one === (loop ?? name);
  });
}

/** @internal Identifies a call by its tool and input. The id that a provider gave it does not count. */
export function callKey({ name, input }: Pick<LoopCall, "name" | "input">): string {
  return canonicalJson([name, toJson(input) ?? {}]);
}

/** The records of one durable loop, matched with the calls of a model that is asked again. */
export class LoopRecords {
  readonly #records: Records;
  /** The recorded calls that the model has not repeated yet. */
  readonly #unused: RecordedCall[] = [];
  /** The calls of the new answers, by step. */
  readonly #matched = new Map<
    number,
    { readonly call: LoopCall; readonly found: RecordedCall | undefined }[]
  >();

  /** @param records those with the ids of the loop's key, by name */
  constructor(loop: string, records: Records) {
    this.#records = records;
    const names = loopNames(loop);
    for (let step = 1; ; step++) {
      const turn = records.get(names.model(step))?.value() as LoopTurn | undefined;
      if (turn === undefined) break;
      for (const [index, call] of turn.toolCalls.entries())
        this.#unused.push({ id: call.id, key: callKey(call), record: names.tool(step, index) });
    }
  }

  /** Pairs each call of a new answer with a recorded one. Returns the first call that has none. */
  match(step: number, { toolCalls }: LoopTurn): LoopCall | undefined {
    const pairs = toolCalls.map((call) => {
      const key = callKey(call);
      const at = this.#unused.findIndex((one) => one.key === key);
      return { call, found: at < 0 ? undefined : this.#unused.splice(at, 1)[0] };
    });
    this.#matched.set(step, pairs);
    return pairs.find(({ found }) => found === undefined)?.call;
  }

  /** The name under which the result of a matched call was to be recorded. */
  recordOf({ step, index }: LoopEffect): string | undefined {
    return this.#matched.get(step)?.[index]?.found?.record;
  }

  /** The live context's recorded news before a step. A further step hears nothing. */
  news(name: string): unknown {
    return this.#records.get(name)?.value() ?? { texts: [] };
  }

  /** The recorded result or approval of a matched call. Undefined if there is none. */
  answer({ step, index, suffix }: LoopEffect): unknown {
    const pair = this.#matched.get(step)?.[index];
    if (pair?.found === undefined) return undefined;
    const value = this.#records.get(pair.found.record + suffix)?.value();
    if (suffix !== "" || value === undefined) return value;
    // After overlapping executions, the record in a call's place may be another call's.
    const result = value as { readonly id: string };
    if (result.id !== pair.found.id) return undefined;
    // The loop accepts a result only under the id of its call.
    return { ...result, id: pair.call.id };
  }
}
