import { paint } from "@plexus/cli/demo";
import type { TestResult } from "../code/run-tests.ts";
import type { Action } from "../plan/action.ts";

type Clashed = Extract<Action, { kind: "clashed" }>;

const AUTHORS = {
  rules: "",
  model: ", by the model",
  "rules instead of the model": ", by rules instead of the model",
};
/** Widest line, in columns. */
const WIDTH = 100;
const INDENT = " ".repeat(22);
const MAX_NAMED = 3;

/** Renders the timeline of a run: the agents' actions, their conflicts and each resolution. */
export class CrewView {
  #startedAt: number | undefined;
  readonly #joined = new Set<string>();

  /** Returns the timeline lines for an action, or no lines for actions that only coordinate the agents. */
  lines(action: Action): string[] {
    if (action.kind === "started") this.#startedAt = action.at;
    const [first, ...more] = this.#words(action);
    if (first === undefined) return [];
    const head = this.#head(action.agent, action.at);
    const text = [first, ...more].flatMap(wrapped);
    return text
      .map((line, index) => (index === 0 ? head : INDENT) + line)
      .map((line) => (isTrouble(action) ? paint("yellow", line) : line));
  }

  #words(action: Action): string[] {
    switch (action.kind) {
      case "joined":
        return this.#joining(action);
      case "landed":
        return [
          `${version(action.version)}${action.title} (${count(action.spots.length, "edit")}, ${count(action.paths.length, "file")}${AUTHORS[action.by]})`,
          ...action.unseen.map(
            ({ path, by }) => `saved ${path} over what ${by} had just saved there`,
          ),
        ];
      case "dropped":
        return [`drops "${action.title}": ${action.why}`];
      case "told":
        return action.reaction === "starts over"
          ? [`hears of v${action.version} by ${action.by}, in ${action.path}: starts over`]
          : [];
      case "clashed":
        return conflictLines(action);
      case "voted":
        return [`votes for ${action.prefers}, which ${action.why}`];
      case "reviewed":
        return action.note === undefined ? [] : [`reviews ${action.job}: ${action.note}`];
      case "asked":
        return [`asks ${action.ask.agent}: "${action.title}" ${action.why}`];
      case "tested":
        return [`tests: ${testWords(action)}`];
      case "reverted":
        return [`${version(action.version)}reverts "${action.title}", found by bisection`];
      case "delivered":
        return [`${version(action.version)}delivers`];
      default:
        return [];
    }
  }

  /** The line for a kill by `--chaos`. */
  killed(whom: string, at: number): string {
    return paint("red", `${this.#head("chaos", at)}SIGKILL to ${whom}`);
  }

  #head(who: string, at: number): string {
    const seconds = ((at - (this.#startedAt ?? at)) / 1_000).toFixed(1);
    return `${seconds.padStart(6)}  ${who.padEnd(12)}  `;
  }

  #joining({ agent, pid }: Extract<Action, { kind: "joined" }>): string[] {
    const isBack = this.#joined.has(agent);
    this.#joined.add(agent);
    return [isBack ? `is back as pid ${pid}, and continues` : `is there, pid ${pid}`];
  }
}

/** Describes a conflict: the file, the base version, the rival commit, the strategy and the winner. */
function conflictLines({ title, files, strategy, landed, conflict }: Clashed): string[] {
  const [file] = files;
  if (file === undefined) return [];
  const more = files.length > 1 ? ` and ${count(files.length - 1, "more file")}` : "";
  const theirs = file.theirs.at(-1); // the oldest commit that the author had not seen
  return [
    `conflict ${conflict}: ${file.type} in ${file.path}${more}`,
    `ours    "${title}", made from ${file.base === 0 ? "nothing" : `v${file.base}`}`,
    ...(theirs === undefined
      ? []
      : [`theirs  "${theirs.title}", v${theirs.version} of ${theirs.by}`]),
    `${strategy.padEnd(6)}  ${endOf(file.type, strategy, landed)}`,
  ];
}

function endOf(type: string, strategy: string, landed: boolean): string {
  if (strategy === "vote") return landed ? "ours wins" : "theirs wins";
  if (strategy === "semantic") {
    return landed ? "merged by the model, the tests pass" : "no good merge; done again";
  }
  if (landed) return type === "add/add" ? "both are kept" : "different lines: both are kept";
  if (type === "read/write") return "what ours was made from has changed: refused, done again";
  return "the same lines: refused, done again on what is there now";
}

function isTrouble(action: Action): boolean {
  return (
    action.kind === "clashed" ||
    action.kind === "reverted" ||
    (action.kind === "tested" && action.failed > 0) ||
    (action.kind === "landed" && action.unseen.length > 0)
  );
}

export function testWords({ passed, failed, failures }: Omit<TestResult, "files">): string {
  if (failed === 0) return `all ${passed} pass`;
  const more = failures.length > MAX_NAMED ? ` and ${failures.length - MAX_NAMED} more` : "";
  const names = failures.slice(0, MAX_NAMED).map((name) => `"${name}"`);
  return `${failed} of ${passed + failed} fail: ${names.join(", ")}${more}`;
}

export function count(number: number, what: string): string {
  return `${number} ${what}${number === 1 ? "" : "s"}`;
}

function version(number: number | undefined): string {
  return number === undefined ? "" : `v${number}  `.padEnd(5);
}

/** Wraps text to the width of the timeline. */
function wrapped(text: string): string[] {
  const lines = [""];
  for (const word of text.split(/(?<=\S )(?=\S)/)) {
    const line = lines.at(-1)!;
    if (line !== "" && line.length + word.trimEnd().length > WIDTH - INDENT.length) {
      lines.push(`  ${word}`);
    } else lines[lines.length - 1] = line + word;
  }
  return lines.map((line) => line.trimEnd());
}
