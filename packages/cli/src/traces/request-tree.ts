import type { Explanation } from "@plexus/gateway/why";
import { ago, oneLine, paint, print, shorten, toLine } from "../terminal/output.ts";
import { isWide } from "../terminal/table.ts";

type Request = NonNullable<Explanation["request"]>;

export const COLORS = { good: "green", bad: "red", warn: "yellow" } as const;
const LINE = 110;

/** Prints an event and all that it has caused. */
export function showRequest(request: Request): void {
  const { tasks, ms, steps, folded } = request;
  const sum = [
    `${tasks} ${tasks === 1 ? "task" : "tasks"}`,
    `${(ms / 1_000).toFixed(1)} s`,
    request.isPartial && request.costUsd > 0 ? `at least ${cost(request)}` : cost(request),
  ];
  print(`\n${paint("bold", "The whole request")}  ${sum.filter(Boolean).join(", ")}`);
  const rails: string[] = [];
  for (const [index, step] of steps.entries()) {
    const { depth, kind, id, name, state, at, notes, input, facts, isAsked } = step;
    const hasSibling = steps.slice(index + 1).find((one) => one.depth <= depth)?.depth === depth;
    rails.length = depth;
    const branch = rails.join("") + (hasSibling ? "├ " : "└ ");
    rails.push(hasSibling ? "│ " : "  ");
    const about = [
      id ? state : (state ?? kind),
      ...notes,
      depth === 0 && at && ago(at),
      cost(step),
    ];
    const line = [
      paint("bold", oneLine(name)),
      cut(about.filter(Boolean).join("; ")),
      id && paint("dim", oneLine(id)),
      isAsked && "◀",
    ];
    print((depth > 0 ? branch : "  ") + line.filter(Boolean).join("  "));
    const inset = rails.join("") + (steps[index + 1]?.depth === depth + 1 ? "│ " : "  ");
    if (input !== undefined && !step.repeatsInput) print(inset + paint("dim", cut(toLine(input))));
    for (const { text, tone, value } of facts) {
      print(inset + (tone ? paint(COLORS[tone], cut(text)) : cut(text)));
      if (value !== undefined && isWide()) print(`${inset}  ${paint("dim", toLine(value))}`);
    }
  }
  if (folded.length > 0) print(`\n${paint("bold", "All its tasks, by capability")}`);
  for (const row of folded) {
    const cells = [row.name, row.states, cost(row), row.example && `such as ${row.example}`];
    print(`  ${oneLine(cells.filter(Boolean).join("; "))}`);
  }
}

function cut(text: string): string {
  return shorten(oneLine(text), isWide() ? Infinity : LINE);
}

function cost({
  modelCalls,
  costUsd,
  unpriced,
}: Pick<Request, "modelCalls" | "costUsd" | "unpriced">): string {
  if (modelCalls === 0) return "";
  const known = `$${Number(costUsd.toFixed(6))}`;
  const partial = costUsd === 0 ? "unpriced" : `${known} + unpriced`;
  const usd = unpriced ? partial : known;
  return modelCalls === 1 ? usd : `${usd} for ${modelCalls} model calls`;
}
