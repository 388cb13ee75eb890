import { MeshError, checkTools, errorText, isMeshError, quote } from "@plexus/core";
import type { Log } from "@plexus/llm";
import type { Assistant } from "../assistant.ts";
import { MAX_SKILLS } from "../log/skills.ts";
import { listOf } from "../options.ts";
import { readToolList } from "../tool-list.ts";
import type { OfferedSkills } from "../turn/context/setting.ts";
import { SkillFolder, type Skill } from "./folder.ts";
import { locate } from "./location.ts";
import { offerOf } from "./offer.ts";

/** Reads an assistant's skills. Only hosts call this, so callers need no such folder. Rejects with `INVALID_CONTRACT`. */
export async function openSkills(
  assistant: Assistant,
  log: Pick<Log, "warn">,
): Promise<OfferedSkills | undefined> {
  const { name } = assistant;
  const refuse = (problem: string, cause?: unknown): never => {
    throw new MeshError("INVALID_CONTRACT", `Assistant ${quote(name)}: ${problem}`, { cause });
  };
  const warn = (problem: string) => log.warn({ assistant: name }, `assistant ${name}: ${problem}`);
  const byName = new Map<string, Skill>();
  try {
    for (const root of new Set(listOf(assistant.skills).map((one) => locate(one, refuse)))) {
      for (const skill of await new SkillFolder(root, { refuse, warn }).skills()) {
        const other = byName.get(skill.name)?.source ?? skill.source;
        if (other !== skill.source) {
          refuse(`${other} and ${skill.source} both have the name ${quote(skill.name)}.`);
        }
        byName.set(skill.name, skill);
      }
    }
  } catch (error) {
    if (isMeshError(error)) throw error;
    refuse(`its skills cannot be read: ${errorText(error)}`, error);
  }
  if (byName.size > MAX_SKILLS) refuse(`it has ${byName.size} skills. The limit is ${MAX_SKILLS}.`);
  for (const { source, unused, isForModels } of byName.values()) {
    if (!isForModels) warn(`${source} is not offered, because it has disable-model-invocation.`);
    else if (unused.length > 0) warn(`${source} has fields without effect: ${unused.join(", ")}.`);
  }
  const skills = [...byName.values()].filter(({ isForModels }) => isForModels);
  if (skills.length === 0) return undefined;
  const offer = offerOf(skills);
  const { own, sdk } = readToolList(name, assistant.tools);
  checkTools([...own, ...sdk.map(([one]) => ({ name: one })), ...offer.tools], undefined);
  return offer;
}
