import type { Kind, RuleName } from "./kind.ts";
import { KINDS } from "./kinds.ts";
import { RULES } from "./rules.ts";

const titles = (kinds: readonly Kind[]) =>
  new Intl.ListFormat("en").format(kinds.map(({ title }) => title));

/** The list of kinds and the table's rows, as docs/guarantees.md must show them. */
export function tableLines(): string[] {
  const kinds = Object.values(KINDS);
  const rows = Object.entries(RULES).map(([rule, { when, work, exception }]) => {
    const byReason = Map.groupBy(kinds, ({ column }) => column[rule as RuleName]);
    byReason.delete(true);
    const exceptions = [...byReason].map(([reason, some]) => `_${titles(some)}:_ ${reason}`);
    if (exception) exceptions.unshift(exception);
    return `| ${when} | ${work} | ${exceptions.join(" ") || "none"} |`;
  });
  const header = "| when this happens | the work | exceptions |";
  return [`The rules hold for ${titles(kinds)}.`, header, ...rows];
}
