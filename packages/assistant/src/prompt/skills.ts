import { messageTokens, withResults, type PromptMessage, type Summary } from "@plexus/core";
import { LOAD_SKILL, loadedBy, loadedSkills } from "../log/skills.ts";
import { fit, floorOf, type Prompt, type TokenLimits } from "./fit.ts";
import type { Gap } from "./history.ts";
import type { AcceptedHistory } from "./omit.ts";

/** The text that a model reads for each loaded skill, by the skill's name. */
export type SkillTexts = ReadonlyMap<string, string>;

/** The share of a prompt's token limit that loaded skills must leave for the summary and the newest tool results. */
const HISTORY_SHARE = 0.25;

const tokensOf = (text: string): number => messageTokens({ role: "user", text });

/** The tokens of the skills that a history has loaded. */
export function skillTokens(history: AcceptedHistory, texts: SkillTexts): number {
  return shownSkills(history, texts, Infinity).tokens;
}

/**
 * Composes a prompt like {@link fit}, with the whole text of each loaded skill. The text stands in the result of the skill's first load,
 * so a load only appends to the prompt. Once that result is summarized or dropped, the text moves to the prompt's first message, which
 * changes at that moment anyway.
 */
export function fitWithSkills(
  history: AcceptedHistory,
  summary: Summary | undefined,
  room: TokenLimits,
  texts: SkillTexts,
): Prompt {
  const share = (room.total - floorOf(history)) * (1 - HISTORY_SHARE);
  const { shown, tooLarge, tokens } = shownSkills(history, texts, share);
  const prompt = fit(history, summary, { ...room, total: room.total - tokens });
  const firstLoads = firstLoadsOf(history);
  const unplaced = new Set(shown);
  const outputFor = (name: string, id: string): string => {
    if (!texts.has(name)) return `[The skill ${name} is not among your skills now.]`;
    if (!shown.includes(name)) return `[The skill ${name} is too large for your context.]`;
    if (firstLoads.get(name) === id && unplaced.delete(name)) return texts.get(name)!;
    return `The skill ${name} is loaded already. Its instructions are above.`;
  };
  const messages = prompt.messages.map((message): PromptMessage => {
    if (message.role !== "tool") return message;
    return withResults(message, (result) => {
      const name = loadedBy(result);
      return name === undefined ? result : { ...result, output: outputFor(name, result.id) };
    });
  });
  const [opening] = messages;
  if (unplaced.size > 0 && opening?.role === "user") {
    const carried = Array.from(unplaced, (name) => texts.get(name)!);
    const heading = "You have loaded these skills earlier in this conversation. They still apply.";
    messages[0] = { ...opening, text: [heading, ...carried, opening.text].join("\n\n") };
  }
  const gaps = tooLarge.map((): Gap => ({ what: "result", name: LOAD_SKILL, why: "size" }));
  return { messages, gaps: [...prompt.gaps, ...gaps], tokens: prompt.tokens + tokens };
}

/** A provider that has refused the summary may have refused a skill beside it, so those skills are left out with the summary. */
function summarizedSkills({ skills = [], hidesSummary }: AcceptedHistory): readonly string[] {
  return hidesSummary ? [] : skills;
}

/** Selects the loaded skills that fit into `room`. The most recently loaded come first, so the model can load a skill again to get it back. */
function shownSkills(history: AcceptedHistory, texts: SkillTexts, room: number) {
  const earlier = summarizedSkills(history);
  const loaded = loadedSkills(history.messages, earlier).filter((name) => texts.has(name));
  const newestFirst = new Set(
    [...earlier, ...loadsIn(history).map(({ name }) => name)].toReversed(),
  );
  const tooLarge: string[] = [];
  let tokens = 0;
  for (const name of newestFirst) {
    if (!texts.has(name)) continue;
    const size = tokensOf(texts.get(name)!);
    if (tokens + size > room) tooLarge.push(name);
    else tokens += size;
  }
  return { shown: loaded.filter((name) => !tooLarge.includes(name)), tooLarge, tokens };
}

/** The id of the call that has first loaded each skill, unless the stored summary has replaced that call. */
function firstLoadsOf(history: AcceptedHistory): Map<string, string> {
  const first = new Map(
    loadsIn(history)
      .toReversed()
      .map(({ name, id }) => [name, id]),
  );
  for (const name of summarizedSkills(history)) first.delete(name);
  return first;
}

function loadsIn({ messages }: AcceptedHistory): { name: string; id: string }[] {
  const results = messages.flatMap((message) => (message.role === "tool" ? message.results : []));
  return results.flatMap((result) => {
    const name = loadedBy(result);
    return name === undefined ? [] : [{ name, id: result.id }];
  });
}
