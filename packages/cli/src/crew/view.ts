import type { CrewEvent } from "@plexus/crew";
import { paint, shorten, some, uptime, write } from "../terminal/output.ts";
import { termsLines } from "./proposal.ts";
import { describeCost, describeDecision, describeLimit, prose } from "./format.ts";

/** Shows a crew's progress: a line for each event and, on a terminal, a live row below them for each working agent. */
export class CrewView implements Disposable {
  readonly #out: NodeJS.WriteStream;
  readonly #isLive: boolean;
  readonly #agents = new Map<string, { doing: string; readonly edits: Set<string> }>();
  #limit = "";
  #spent = "";
  #drawn = 0;
  #isTroubled = false;

  constructor(out: NodeJS.WriteStream) {
    this.#out = out;
    this.#isLive = out.isTTY && process.env["TERM"] !== "dumb";
  }

  show(event: CrewEvent): void {
    if (event.type === "terms") {
      this.#limit = describeLimit(event.terms.limit);
      return this.say(termsLines(event.terms).join("\n"));
    }
    if (event.type === "spent") {
      this.#spent = `${describeCost(event.spent)} in ${uptime(event.spent.ms / 1_000)}, of ${this.#limit}`;
      return this.say();
    }
    if (event.type === "trouble") {
      // Report an outage only once, although every agent meets it at each attempt.
      if (!this.#isTroubled)
        this.#line(
          "provider",
          "fails",
          "yellow",
          `and is asked again: ${shorten(prose(event.text), 160)}`,
        );
      this.#isTroubled = true;
      return;
    }
    this.#isTroubled = false;
    const { type, agent } = event;
    const text = shorten(
      prose(
        type === "conflict"
          ? `${event.conflict.path}: ${describeDecision(event.conflict)}`
          : event.text,
      ),
      160,
    );
    const edits = this.#agents.get(agent)?.edits ?? new Set<string>();
    const isNews = type !== "reads" && !(type === "edits" && edits.has(text));
    if (type === "edits") edits.add(text);
    if (type === "commits") edits.clear();
    if (type === "ends") this.#agents.delete(agent);
    else this.#agents.set(agent, { doing: `${type} ${text}`, edits });
    const colour = type === "conflict" ? "yellow" : type === "commits" ? "green" : "dim";
    if (isNews) this.#line(agent, type, colour, text);
    else this.say();
  }

  #line(who: string, does: string, colour: Parameters<typeof paint>[0], text: string): void {
    this.say(`${paint("cyan", who.padEnd(14))} ${paint(colour, does.padEnd(8))} ${text}`);
  }

  /** Prints text above the live rows, and redraws the rows. */
  say(text?: string): void {
    const out = this.#out;
    if (this.#drawn > 0) out.write(`\r\u001b[${this.#drawn}A\u001b[J`);
    this.#drawn = 0;
    if (text !== undefined) write(out, `${text}\n`);
    if (!this.#isLive || this.#agents.size === 0) return;
    const rows = [...this.#agents]
      .slice(0, Math.max(1, (out.rows || 24) - 4))
      .map(
        ([agent, { doing, edits }]) =>
          `${paint("bold", agent.padEnd(14))} ${edits.size > 0 ? `[${some([...edits])}] ` : ""}${doing}`,
      );
    const lines = ["", ...rows, paint("dim", this.#spent)];
    out.write("\u001b[?7l"); // a row that wraps could not be erased
    write(out, `${lines.join("\n")}\n`);
    out.write("\u001b[?7h");
    this.#drawn = lines.length;
  }

  [Symbol.dispose](): void {
    this.#agents.clear();
    this.say();
  }
}
