import { quote } from "../base/errors.ts";
import type { EffectOptions } from "../effects/effect-input.ts";
import { warnOnce, type WarningLog } from "../effects/warn-once.ts";
import type { Active } from "./execution/active-effect.ts";

/** The log of one capability's handler. */
export interface HandlerLog extends WarningLog {
  /** The capability of the agent, or the node of the graph. A named subscription has only one handler. */
  readonly capability?: string | undefined;
}

const NOT_FOR_OPEN_WORK = "Work that has begun under the repeated name cannot continue under keys";

/** The code that gives the calls of a name their keys. */
export const keyFor = (name: string): string => `context.effect([${quote(name)}, item.id], run)`;

/** The end of the error of a replay that has stopped at a repeated name. */
export function adviceFor(name: string): string {
  return `Give each call a key: ${keyFor(name)}. ${NOT_FOR_OPEN_WORK}, so check what this work has done and start it anew.`;
}

/**
 * Warns once for a capability of a name that its handler repeats without an input.
 * @param previous the execution's latest call of the name, within the same enclosing effect
 */
export function warnOfRepeat(log: HandlerLog, previous: Active, options: EffectOptions): void {
  const { prompt, unique, builtIn } = options;
  if (unique || builtIn) return;
  // Calls with one prompt are the steps of one tool loop, or loops that do the same work.
  if (prompt && previous.input?.startsWith(prompt.exact)) return;
  const name = quote(previous.name);
  const finding = prompt
    ? `The model call ${name} is repeated with another prompt and without a key, so a replay may give one item the answer of another. Give each loop a key: llm.run(route, ask, { effects: context, key: ["triage", item.id] }), or the option key of modelAgent.`
    : `The effect ${name} is repeated without a key, so a replay may give one item the result of another. Give each call a key: ${keyFor(previous.name)}.`;
  const text = `${finding} ${NOT_FOR_OPEN_WORK}, so let it end first.`;
  warnOnce(log, text, `repeated name in ${log.capability}`);
}
