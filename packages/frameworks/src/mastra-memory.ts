import type { MastraMemory } from "@mastra/core/memory";
import type { Processor } from "@mastra/core/processors";
import { MeshError } from "@plexus/core";
import { recordingPlace, type EffectScope } from "./effect-scope.ts";
import type { Step } from "./mastra-tools.ts";

/*
 * Mastra stores a turn in its memory's output processors, under new ids each time, and also if the
 * turn has failed. In a recorded run, only a finished turn is stored, and that is an effect.
 */

/** The entry that Mastra puts into the request context of each run that has a thread. */
interface Turn {
  readonly memoryConfig?: { readonly readOnly?: boolean };
}

const scopes = new WeakMap<Turn, EffectScope>();
const patched = new WeakSet<MastraMemory | Processor>();

function turnIn(context: Step["requestContext"]): Turn | undefined {
  return context?.get("MastraMemory") as Turn | undefined;
}

/** Tells the memory which scope records this run. A sub-agent may inherit its parent's entry. */
export function recordTurnIn(scope: EffectScope, { requestContext }: Step): void {
  const turn = turnIn(requestContext);
  if (turn) scopes.getOrInsertComputed(turn, () => scope);
}

/** Patches a memory in place, because Mastra compares memories by identity. */
export function patchMemory(memory: MastraMemory | undefined): MastraMemory | undefined {
  if (memory === undefined || patched.has(memory)) return memory;
  patched.add(memory);
  const list = memory.getOutputProcessors.bind(memory);
  memory.getOutputProcessors = async (configured, context) => {
    const processors = await list(configured, context);
    const observes = processors.some(({ id }) => id === "observational-memory");
    if (observes && !turnIn(context)?.memoryConfig?.readOnly) {
      const text =
        "Mastra's observational memory stores messages between steps, so a replay would store them twice. Use new Memory({ options: { observationalMemory: false } }).";
      await recordingPlace().scope?.end(new MeshError("INVALID_CONTRACT", text));
    }
    processors.forEach(patchProcessor);
    return processors;
  };
  return memory;
}

function patchProcessor(processor: Processor): void {
  const store = processor.processOutputResult?.bind(processor);
  if (store === undefined || patched.has(processor)) return;
  patched.add(processor);
  processor.processOutputResult = async (args) => {
    const turn = turnIn(args.requestContext);
    const scope = turn && scopes.get(turn);
    if (scope === undefined) return store(args);
    if (!["error", "aborted"].includes(args.result.finishReason))
      await scope.effect(`memory ${processor.id}`, async () => void (await store(args)));
    return args.messageList;
  };
}
