import { MeshError, agent, topic, type Duration } from "@plexus/core";
import { openModels, type BudgetOptions, type Models } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";
import type { Input } from "./kind.ts";
import { TOKENS } from "./provider.ts";

/** How a host differs from one with default options. */
export interface HostOptions {
  /** Runs the code from before a deploy. */
  readonly old?: boolean;
  /** Allows two attempts where the kind has such an option, and lets an open breaker make two trials a second. */
  readonly hasty?: boolean;
  /** Gives the node of a run a retry policy. By default it has none. */
  readonly retriesNodes?: boolean;
  /** Without it, a durable model call waits out a rate limit by itself for many minutes. */
  readonly callTimeout?: Duration;
  /** The timeout of a capability or a node. */
  readonly timeout?: Duration;
  readonly toolTimeout?: Duration;
  readonly budgets?: BudgetOptions;
  /** Uses another part of the mesh. The work calls it outside any tool that a model runs. */
  readonly needs?: (mesh: Mesh, piece: string) => Promise<unknown>;
}

/** The part of a handler's context that the work uses. */
interface WorkContext {
  readonly signal: AbortSignal;
  effect?(key: [string], run: () => Promise<string>): Promise<string>;
}

/** Hosted by the suite: `begin` starts a piece within a request, and `spend` is the work that a piece starts. */
export const Errands = agent("errands", {
  capabilities: {
    begin: { input: z.string(), output: z.void(), timeout: "2m" },
    spend: { input: z.string(), output: z.void(), timeout: "2m" },
  },
});

/** The agent and the topic that work may need. */
export const Neighbor = agent("neighbor", {
  capabilities: { ping: { input: z.void(), output: z.void() } },
});
export const Thrower = agent("thrower", {
  capabilities: { fail: { input: z.string(), output: z.void() } },
});
export const Archive = topic("archive", { schema: z.string(), durable: true });

/** One connection with its models, and the work that every kind does. */
export class Host {
  readonly name: string;
  readonly mesh: Mesh;
  readonly llm: Models;
  readonly options: HostOptions;
  readonly #url: string;

  private constructor(name: string, mesh: Mesh, llm: Models, url: string, options: HostOptions) {
    this.name = name;
    this.mesh = mesh;
    this.llm = llm;
    this.options = options;
    this.#url = url;
  }

  /** Each call of the group `work` costs a dollar. The group `setup` is free, and has a breaker of its own. */
  static async open(name: string, mesh: Mesh, url: string, options: HostOptions): Promise<Host> {
    const { hasty, callTimeout, budgets } = options;
    const deployment = (group: string, output: number) => ({
      model: `${group}-${new URL(url).port}`,
      baseUrl: `${url}/${group}`,
      headers: { "x-host": name },
      price: { input: 0, output },
      ...(hasty && { breaker: { reset: "500ms" as const } }),
    });
    const groups = {
      work: {
        deployments: [deployment("work", 1e6 / TOKENS)],
        ...(callTimeout && { timeout: callTimeout }),
      },
      setup: { deployments: [deployment("setup", 0)] },
    };
    const llm = await openModels({ fleet: mesh, groups, ...(budgets && { budgets }) });
    return new Host(name, mesh, llm, url, options);
  }

  /** The handler of every kind that has no tool loop. */
  readonly work = async ({ piece }: Input, context: WorkContext): Promise<void> => {
    const { signal } = context;
    const step = (name: string, run: () => Promise<string>) =>
      context.effect?.([name], run) ?? run();
    await step("first", () => this.ask(`Do ${piece}.`, signal));
    await this.need(piece);
    const report = await step("tool", () => this.act(piece, signal));
    await step("second", () => this.ask(report, signal));
  };

  async need(piece: string): Promise<undefined> {
    await this.options.needs?.(this.mesh, piece);
  }

  async ask(prompt: string, signal: AbortSignal): Promise<string> {
    return (await this.llm.generate("work", { prompt, maxTokens: TOKENS }, { signal })).text;
  }

  /** The tool. The provider decides whether it fails, hangs, ends the process, asks or starts more work. */
  async act(piece: string, signal?: AbortSignal): Promise<string> {
    const order = await this.post("tool", piece, signal);
    if (order === "die") process.kill(process.pid, "SIGKILL");
    if (order === "spread") await this.mesh.get(Errands).spend(piece);
    if (order === "ask") await this.#askPerson(piece, signal);
    if (order === "ask-and-go") void this.#askPerson(piece);
    return `Acted on ${piece}.`;
  }

  async #askPerson(piece: string, signal?: AbortSignal): Promise<void> {
    await this.mesh.questions.ask(piece, { key: piece, from: piece });
    await this.post("tool", `${piece}-approved`, signal);
  }

  async post(route: string, piece: string, signal: AbortSignal | null = null): Promise<string> {
    const [headers, body] = [{ "x-host": this.name }, JSON.stringify({ piece })];
    const answer = await fetch(`${this.#url}/${route}`, { method: "POST", headers, body, signal });
    const text = await answer.text();
    if (!answer.ok) throw new MeshError("AGENT_FAILED", text, { retryable: true });
    return text;
  }
}
