import type { Kind, RuleName } from "./kind.ts";
import { KINDS } from "./kinds.ts";
import { RULES } from "./rules.ts";

const titles = (kinds: readonly Kind[]) =>
  new Intl.ListFormat("en").format(kinds.map(({ title }) => title));

function exceptionsOf(rule: RuleName): string[] {
  const byReason = Map.groupBy(Object.values(KINDS), ({ column }) => column[rule]);
  byReason.delete(true);
  const ofKinds = [...byReason].map(([reason, some]) => `_${titles(some)}:_ ${reason}`);
  const { exception } = RULES[rule];
  return exception ? [exception, ...ofKinds] : ofKinds;
}

/** The kinds, the table's rows and the numbered exceptions, as docs/guarantees.md must show them. */
export function tableLines(): string[] {
  const rules = Object.keys(RULES) as RuleName[];
  const exceptions = [...new Set(rules.flatMap(exceptionsOf))];
  const rows = rules.map((rule) => {
    const numbers = exceptionsOf(rule).map((one) => exceptions.indexOf(one) + 1);
    const cell = numbers.toSorted((a, b) => a - b).join(", ") || "none";
    return `| ${RULES[rule].when} | ${RULES[rule].work} | ${cell} |`;
  });
  return [
    `The rules hold for ${titles(Object.values(KINDS))}.`,
    "| when this happens | the work | exceptions |",
    ...rows,
    ...exceptions.map((one, at) => `${at + 1}. ${one}`),
  ];
}
