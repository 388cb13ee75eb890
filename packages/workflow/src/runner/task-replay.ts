import { EffectReplay, Effects, type EffectRecord, type EffectStore } from "@plexus/core";
import type { NodeContext } from "../model/context.ts";
import type { Task } from "../model/run.ts";
import { isKept } from "../model/task.ts";
import type { GraphLog } from "./graph-log.ts";

/** The functions with which an attempt records effects and copies their results. */
interface Recorder {
  readonly log: GraphLog;
  note(record: { readonly name: string; readonly value: unknown }): Promise<unknown>;
  copy(value: unknown): unknown;
}

/**
 * Creates the effects of one attempt, from the task's records.
 * @param onReplay is called with the engine of the string form, when a call without a key has started it
 */
export function effectsOf(
  task: Task,
  around: Recorder,
  node: Pick<NodeContext, "log">,
  demandActive: () => void,
  onReplay: (replay: EffectReplay) => void,
): Effects<EffectReplay> {
  const { effects, voids = [], origins = {}, offer, spare = [] } = task;
  const records: EffectRecord[] = [];
  const questions = [offer, ...spare].flatMap((one) => one?.asked?.name ?? []);
  for (const name of new Set([...Object.keys(effects), ...voids])) {
    const origin = Object.hasOwn(origins, name) ? origins[name] : undefined;
    if (origin === undefined && isKept(name, effects[name])) questions.push(name);
    else records.push({ name, origin, value: () => around.copy(effects[name]) });
  }
  const store: EffectStore = {
    lastFailed: task.attempt - 1,
    earlier: () => records,
    write: (name, value) => around.note({ name, value }),
    owner: around.log,
    capability: task.node,
    warn: (text) => node.log.warn({}, text),
    demandActive,
  };
  return new Effects({
    earlier: () => records,
    copy: (value) => around.copy(value),
    stringForm(shared) {
      const replay = new EffectReplay(store, shared);
      for (const name of questions) replay.exclude(name);
      onReplay(replay);
      return replay;
    },
  });
}
