import {
  MeshError,
  RECORDS,
  decodeRecorded,
  isEffectName,
  isTopicAgent,
  loopEffectOf,
  loopNames,
  loopRecordOf,
  quote,
  readName,
} from "@plexus/core";
import { ignoring } from "../../../base/expected-errors.ts";
import { CHANGED_SENDS } from "../../../runtime/sends/refused-send.ts";
import type { DeadLetter } from "../../dead-letters/dead-letter.ts";
import { choosing, type LoopTurn } from "../../dead-letters/loop-records.ts";
import {
  RESUME,
  chosenBy,
  effectName,
  isRefusedSend,
  splitRecords,
} from "../../dead-letters/reruns.ts";
import { contentOf, effectOwner } from "../large-values.ts";
import type { TaskServices } from "../services.ts";
import { storedRecords } from "./task-causes.ts";

type Letter = Pick<DeadLetter, "id" | "agent" | "capability" | "about">;
type Stored = Awaited<ReturnType<typeof storedRecords>>[number];

/** One effect in the plan of a retry with `--run`. */
interface PlannedEffect {
  readonly name: string;
  /** The name that chooses the effect. */
  readonly choice: string;
  readonly runs: boolean;
  /** True if its record is kept, but may rest on an answer that is replaced. */
  readonly isLater: boolean;
  /** Set if the effect may have taken place, and the new answer decides whether it does again. */
  readonly mayRunAgain?: string;
}

const NEW_KEY = "if the new answer changes its key";
const NEW_CONTENT = "with its new content";
const NEW_INPUT = "if the model calls the tool with another input";

/**
 * Says what a retry with `--run` does with each record of a dead letter, in recorded order, and
 * returns the entries of its marker. Throws `INVALID_INPUT` if the named effects would not run.
 */
export async function planRerun(
  services: TaskServices,
  letter: Letter,
  names: readonly string[],
): Promise<{ effects: PlannedEffect[]; entries: string[] }> {
  const { id, agent, about } = letter;
  if (about !== undefined || isTopicAgent(agent)) return { effects: [], entries: [] };
  const { current } = splitRecords(await storedRecords(services, id, Infinity));
  const steps = current.map(effectName).filter((name) => loopEffectOf(name));
  const loops = new Set(steps.flatMap((name) => choosing(names, name)));
  const entries = names.map((name) => (loops.has(name) ? RESUME + name : name));
  const chosen = new Set(chosenBy(entries, current));
  const refuse = (why: string): never => {
    throw new MeshError("INVALID_INPUT", `Dead letter ${id}: ${why}`);
  };
  if (chosen.size > 0 && current.some(({ name }) => name === RECORDS.outbox))
    refuse("its handler has succeeded, and a retry only publishes its events. Leave --run out.");
  for (const record of chosen) {
    const name = quote(effectName(record));
    const outer = current.find((one) => one.name === record.origin?.within);
    if (outer && !chosen.has(outer))
      refuse(`${name} is inside ${quote(effectName(outer))}, whose record is kept. Name both.`);
    if (loopEffectOf(effectName(record)) && record.origin?.order === undefined)
      refuse(`the loop of ${name} has no key, so its tools would run a second time.`);
  }
  const recorded = new Set(current.map(({ name }) => name));
  const effects: PlannedEffect[] = [];
  let isAfterRerun = false;
  for (const record of current) {
    if (isRefusedSend(record)) {
      const runs = chosen.has(record);
      const refused = { name: CHANGED_SENDS, choice: CHANGED_SENDS, runs, isLater: false };
      effects.push(runs ? { ...refused, mayRunAgain: NEW_CONTENT } : refused);
      continue;
    }
    const isSend = readName(record.name).kind === "sent";
    if (!isSend && !isEffectName(record.name)) continue;
    const name = isSend ? "a message that the handler has sent" : effectName(record);
    const part = loopEffectOf(name);
    const choice = isSend ? "" : (part?.loop ?? name);
    const isReplaced = chosen.has(record);
    // A tool does not run again for a call that the model repeats.
    if (isReplaced && choosing(names, name).length > 0 && part?.phase !== "tool") {
      effects.push({ name, choice, runs: true, isLater: false });
      for (const call of await unfinishedCalls(services, letter, record, recorded))
        effects.push({ name: call, choice, runs: false, isLater: false, mayRunAgain: NEW_INPUT });
      isAfterRerun = true;
    } else if (isReplaced)
      effects.push({ name, choice, runs: false, isLater: false, mayRunAgain: NEW_INPUT });
    else if (isAfterRerun)
      effects.push({ name, choice, runs: false, isLater: true, mayRunAgain: NEW_KEY });
    else effects.push({ name, choice, runs: false, isLater: false });
  }
  return { effects, entries: chosen.size > 0 ? entries : [] };
}

/** Names the tool calls of a model's answer that have no result. They may have begun. */
async function unfinishedCalls(
  services: TaskServices,
  { id, agent }: Letter,
  record: Stored,
  recorded: ReadonlySet<string>,
): Promise<string[]> {
  const part = loopRecordOf(record.name);
  if (part?.phase !== "model") return [];
  const shown = loopNames((loopEffectOf(effectName(record)) ?? part).loop);
  const reading = contentOf(services, agent, effectOwner(id, record.name), record.payload);
  const content = await reading.catch(ignoring("UNAUTHORIZED", "FORGOTTEN"));
  if (content === undefined) return [`${shown.tool(part.step, "*")}, which this role cannot read`];
  const turn = decodeRecorded(content) as Partial<LoopTurn> | undefined;
  return (turn?.toolCalls ?? []).flatMap(({ name }, index) =>
    recorded.has(loopNames(part.loop, part.tail).tool(part.step, index))
      ? []
      : `${shown.tool(part.step, index)} (${name}), which has no result`,
  );
}
