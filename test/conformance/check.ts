import { Cell } from "./cell.ts";
import type { RuleName } from "./kind.ts";
import { KINDS } from "./kinds.ts";
import { Provider } from "./provider.ts";
import { Row, type Form } from "./row.ts";
import { RULES } from "./rules.ts";
import { startSite } from "./site.ts";

/** Checks one rule for those of the kinds to which it applies. Resolves with their number, and with a line for each that fails. */
export async function checkRow(rule: RuleName, form: Form, kinds = Object.keys(KINDS)) {
  const keys = kinds.filter((key) => KINDS[key]!.column[rule] === true);
  const failures: string[] = [];
  await using site = await startSite(keys, form.full);
  const row = new Row(site, keys.length, form);
  await Promise.all(
    keys.map(async (key) => {
      await using cell = new Cell(key, row, await Provider.start());
      await RULES[rule].check(cell).catch((error: Error) => {
        failures.push(`${key}: ${error.message} | ${cell.evidence()}`.replace(/\s+/g, " "));
      });
      row.leave();
    }),
  );
  return { cells: keys.length, failures: failures.toSorted() };
}
