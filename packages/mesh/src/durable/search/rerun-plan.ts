import { FOLLOW_UP, MeshError, SENT, isTopicAgent, quote } from "@plexus/core";
import type { DeadLetter } from "../dead-letters/dead-letter.ts";
import { choosing, loopEffectOf } from "../dead-letters/loop-records.ts";
import { chosenBy, effectName, splitRecords } from "../dead-letters/reruns.ts";
import type { TaskServices } from "../tasks/services.ts";
import { storedRecords } from "./task-causes.ts";

/**
 * Says what a retry with `--run` does with each record of a dead letter, in recorded order.
 * `choice` is the name that chooses the record. A kept record `isLater` if it may rest on an answer
 * that is replaced. Throws `INVALID_INPUT` if the named effects would not run.
 */
export async function planRerun(
  services: TaskServices,
  { id, agent, about }: Pick<DeadLetter, "id" | "agent" | "about">,
  names: readonly string[],
) {
  if (about !== undefined || isTopicAgent(agent)) return [];
  const { current } = splitRecords(await storedRecords(services, id, Infinity));
  const chosen = new Set(chosenBy(names, current));
  const refuse = (why: string): never => {
    throw new MeshError("INVALID_INPUT", `Dead letter ${id}: ${why}`);
  };
  if (chosen.size > 0 && current.some(({ name }) => name === `${FOLLOW_UP}emitted`))
    refuse("its handler has succeeded, and a retry only publishes its events. Leave --run out.");
  for (const record of chosen) {
    const name = quote(effectName(record));
    const outer = current.find((one) => one.name === record.origin?.within);
    if (outer && !chosen.has(outer))
      refuse(`${name} is inside ${quote(effectName(outer))}, whose record is kept. Name both.`);
    if (loopEffectOf(effectName(record)) && record.origin?.order === undefined)
      refuse(`the loop of ${name} has no key, so its tools would run a second time.`);
  }
  let isLater = false;
  return current.flatMap((record) => {
    const isSend = record.name.startsWith(FOLLOW_UP) && record.name.endsWith(SENT);
    if (!isSend && /^[#@]/.test(record.name)) return [];
    const name = isSend ? "a message that the handler has sent" : effectName(record);
    const part = loopEffectOf(name);
    // A tool does not run again for a call that the model repeats.
    const runs = chosen.has(record) && choosing(names, name).length > 0 && part?.phase !== "tool";
    const entry = {
      name,
      choice: isSend ? "" : (part?.loop ?? name),
      runs,
      isLater: isLater && !runs,
    };
    isLater ||= runs;
    return entry;
  });
}
