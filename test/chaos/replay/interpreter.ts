import { hash } from "node:crypto";
import { tool, type Models } from "@plexus/llm";
import type { TaskContext } from "@plexus/mesh";
import type { NodeContext } from "@plexus/workflow";
import { z } from "zod";
import { draws, has, type Step } from "./programs.ts";
import type { Rewriting } from "./rewriting.ts";

type Context = Pick<TaskContext, "effect"> | NodeContext;

class Declined extends Error {}

const echo = tool("echo", {
  description: "Returns its input",
  input: z.object({ text: z.string() }),
  run: ({ text }) => text,
});

/** All executions of one program on one thread or task. Every value names the step that it is for, so a swap shows where it happens. */
export class Trial {
  readonly wrong = new Set<string>();
  /** The question that the latest execution came to first without an answer. */
  open: number | undefined;
  readonly #program: readonly Step[];
  readonly #llm: Models;
  readonly #draw: (below: number) => number;
  readonly #siteOfKey = new Map<string, string>();
  readonly #keyOfSite = new Map<string, string>();
  /** Effects whose results a handler has got, so they are recorded. */
  readonly #recorded = new Set<string>();
  readonly #rewriting: Rewriting;
  #executions = 0;

  /** @param timing seeds how long each effect takes in each execution */
  constructor(program: readonly Step[], llm: Models, timing: number, rewriting: Rewriting) {
    this.#rewriting = rewriting;
    this.#program = program;
    this.#llm = llm;
    this.#draw = draws(timing);
  }

  execute(context: Context): Promise<string> {
    this.open = undefined;
    this.#rewriting.begin(context);
    return this.#steps(this.#program, "", {
      context,
      execution: ++this.#executions,
    });
  }

  /** Steps follow each other without an `await` where a person would write none. */
  async #steps(steps: readonly Step[], input: string, at: At): Promise<string> {
    let value = input;
    for (const step of steps) {
      const next = this.#step(step, value, at);
      value = typeof next === "string" ? next : await next;
    }
    return value;
  }

  #step(step: Step, input: string, at: At): string | Promise<string> {
    const node = at.context as NodeContext;
    switch (step.kind) {
      case "effect":
        return this.#effect(step, input, at, () => this.#steps(step.inner, input, at));
      case "failure":
        return this.#effect(step, input, at, () => Promise.reject(new Declined())).catch(
          (error: unknown) => (error instanceof Declined ? input : Promise.reject(error as Error)),
        );
      case "pause":
        return this.#pause(1).then(() => input);
      case "all":
      case "race":
      case "any":
        return this.#join(step, input, at);
      case "model":
        return this.#model(step, input, at);
      case "question":
      case "named":
        return this.#ask(step, at) + input;
      case "event": {
        const event = node.waitFor(`event ${step.site}`, { key: ["event", step.site] });
        return this.#check(step, event, `event ${step.site}`) + input;
      }
      default:
        node.sleep(0, { key: ["sleep", step.site] });
        return input;
    }
  }

  async #effect(
    step: Step,
    input: string,
    at: At,
    work: () => Promise<unknown>,
    site = String(step.site),
  ): Promise<string> {
    const own = digest(`${site} ${input}`);
    const run = async (key: string): Promise<string> => {
      if (this.#recorded.has(site) && at.execution === this.#executions) {
        this.wrong.add(`step ${site} was recorded and ran again`);
      }
      const [first, firstKey] = [this.#siteOfKey.get(key), this.#keyOfSite.get(site)];
      if ((first ?? site) !== site) this.wrong.add(`step ${site} has the key of step ${first}`);
      if ((firstKey ?? key) !== key) this.wrong.add(`step ${site} has two keys`);
      this.#siteOfKey.set(key, site);
      this.#keyOfSite.set(site, key);
      await this.#pause();
      await work();
      return own;
    };
    const got = await this.#rewriting.effect(at.context, step.name, site, run);
    this.#recorded.add(site);
    return this.#check(step, got, own);
  }

  /** Any branch may win a race. The effect behind it holds that every later execution has the same winner. */
  async #join(step: Extract<Step, { branches: unknown }>, input: string, at: At): Promise<string> {
    const { kind, list } = step;
    const begin = (): Promise<string>[] => {
      const branches: Promise<string>[] = [];
      try {
        for (const [i, steps] of step.branches.entries()) {
          const isBare = list === "inside" && steps.length === 1;
          const own = `${i} ${input}`;
          const branch = isBare ? this.#step(steps[0]!, own, at) : this.#steps(steps, own, at);
          branches.push(Promise.resolve(branch));
        }
      } catch (error) {
        void Promise.allSettled(branches); // a bare wait has thrown, and nothing will join them
        throw error;
      }
      return kind === "any" ? [Promise.reject(new Declined()), ...branches] : branches;
    };
    if (kind === "all") return digest((await Promise.all(begin())).join());
    const begun = list === "inside" ? undefined : list ? begin() : new Set(begin());
    const winner = await (kind === "any"
      ? Promise.any(begun ?? begin())
      : Promise.race(begun ?? begin()));
    // No record says when a plain timer or a failure came. By the rule, what depends on such a winner has it in its key.
    const isUnrecorded = has([step], "pause") || has([step], "failure");
    const site = isUnrecorded ? `${step.site} ${winner}` : undefined;
    await this.#effect(step, winner, at, () => Promise.resolve(), site);
    return input;
  }

  async #model(step: Step, input: string, { context }: At): Promise<string> {
    const prompt = digest(`${step.site} ${input}`);
    const options = { effects: context, key: ["model", step.site] } as const;
    const { text } = await this.#llm.run("clerk", { prompt, tools: [echo] }, options);
    return this.#check(step, text, prompt);
  }

  #ask(step: Step, at: At): string {
    const options = { key: ["ask", step.site] } as const;
    try {
      const answer = (at.context as NodeContext).interrupt(`${step.name}?`, z.number(), options);
      return this.#check(step, answer, step.site);
    } catch (error) {
      if (at.execution === this.#executions) this.open ??= step.site;
      throw error;
    }
  }

  #check({ site, kind }: Step, got: unknown, own: unknown): string {
    if (got !== own) this.wrong.add(`${kind} ${site} got ${String(got)}, not ${String(own)}`);
    return String(got);
  }

  async #pause(least = 0): Promise<void> {
    for (let turns = least + this.#draw(4); turns > 0; turns--) await new Promise(setImmediate);
  }
}

interface At {
  readonly context: Context;
  readonly execution: number;
}

function digest(text: string): string {
  return hash("sha1", text).slice(0, 8);
}
