// Conversations on logs in memory, with the real host, commands and turns. The test stands in for the tasks that execute jobs and timers.
import { assistant } from "@plexus/assistant";
import type { Attachment, ConversationEntry } from "@plexus/core";
import { tool, type Tool, type ToolContext } from "@plexus/llm";
import { scriptedModel, type ScriptedRequest } from "@plexus/testing";
import { z } from "zod";
import { branchBackwards } from "../../packages/assistant/src/client/backwards.ts";
import { hasEnded, ownJobs } from "../../packages/assistant/src/log/jobs.ts";
import { MemoryLog } from "./memory-log.ts";
import { MemoryTurns } from "./memory-turns.ts";

/** The checks block, rewrite or hold each text that has this word. */
export const SECRET = "SECRET";

/** A synthetic result that is longer than the excerpt which the state keeps. */
export const resultOf = (tag: string): string => `${"rock ".repeat(60)}ore of ${tag}`;

/** A synthetic file. Every second one is so large that the state holds only a reference to it. */
function fileOf(tag: string): Attachment {
  const padding = " ".repeat(Number(/\d+/.exec(tag)![0]) % 2 ? 9_000 : 0);
  return { mediaType: "text/plain", name: "map.txt", data: btoa(`map of ${tag}${padding}`) };
}

/** What all conversations of one history have done. Each call of a tool has a tag of its own, such as `<7>`. */
export class Observed {
  calls = 0;
  readonly approved = new Set<string>();
  readonly jobs = new Map<string, "tool" | "reminder">();
  readonly violations: string[] = [];
  readonly #keys = new Map<string, string>();

  ran(tag: string, key: string, needsApproval: boolean): void {
    if (needsApproval && !this.approved.has(tag))
      this.violations.push(`${tag} has run without approval`);
    if ((this.#keys.get(tag) ?? key) !== key) this.violations.push(`${tag} has run under two keys`);
    this.#keys.set(tag, key);
  }
}

function check({ text }: { readonly text: string }) {
  if (!text.includes(SECRET)) return true;
  if (text.startsWith("mask")) return { rewrite: "masked" };
  return text.startsWith("hold") ? { ask: "A secret." } : { block: `Do not write ${text}.` };
}

/** A conversation whose model calls the tool that a message names. */
export class HistoryChat implements AsyncDisposable {
  readonly turns: MemoryTurns;
  /** The model's last request. */
  prompt = "";
  readonly #observed: Observed;

  constructor(id: string, observed: Observed, source?: HistoryChat) {
    this.#observed = observed;
    const reply = ({ messages, last }: ScriptedRequest) => {
      this.prompt = JSON.stringify(messages);
      if (this.prompt.includes(SECRET))
        observed.violations.push(`the model of ${id} has read ${this.prompt}`);
      const name = messages.at(-1)!.role === "user" && /call (\w+)$/.exec(last)?.[1];
      return name ? { toolCalls: [{ name, input: { tag: `<${++observed.calls}>` } }] } : "Noted.";
    };
    const model = scriptedModel(Array.from({ length: 500 }, () => reply));
    const tools = [
      this.#tool("pay", true),
      this.#tool("dig", false, "tool"),
      this.#tool("blast", true, "tool"),
      this.#tool("remind", false, "reminder"),
    ];
    const spec = { model, tools, userApproves: ["pay", "blast"], checks: { before: check } };
    this.turns = new MemoryTurns(assistant("miner", spec), new MemoryLog(id, source?.turns.log));
  }

  /** The entries of the current branch, the oldest first. */
  async branch(): Promise<ConversationEntry[]> {
    const { log } = this.turns;
    const entries = await Array.fromAsync(branchBackwards({ store: log, thread: log.thread }));
    return entries.map(({ event }) => event).toReversed();
  }

  async openJobs() {
    const open = ownJobs(await this.turns.state()).filter(({ job }) => !hasEnded(job));
    return open.map(({ job, work }) => ({
      key: work!.key,
      tag: (job.input as { tag: string }).tag,
    }));
  }

  /** Gives the commands with which a job's task or a reminder's timer ends. */
  async finish({ key, tag }: { key: string; tag: string }): Promise<void> {
    if (this.#observed.jobs.get(tag) === "tool") {
      await this.turns.sendCommand("fetchJob", { key, begins: true });
      await this.turns.sendCommand("endJob", {
        key,
        status: "completed",
        text: resultOf(tag),
        attachments: [fileOf(tag)],
      });
    }
    await this.turns.sendCommand("wakeJob", { key });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.turns[Symbol.asyncDispose]();
  }

  /** The model never gives `risky`, so the approval rule depends on the schema's default. */
  #tool(name: string, isRisky: boolean, kind?: "tool" | "reminder") {
    const run = async ({ tag }: { tag: string }, { key }: ToolContext) => {
      this.#observed.ran(tag, key, isRisky);
      if (kind === undefined) return "paid";
      this.#observed.jobs.set(tag, kind);
      const { turn } = this.turns.entries("turn-start").at(-1)!;
      const isReminder = kind === "reminder";
      const input = { tag, ...(isReminder && { note: `alarm of ${tag}` }) };
      const work = { key, turn, input, deadlineMs: 3_600_000 };
      const due = isReminder && { dueAt: Date.now() + 3_600_000 };
      const [opened] = await this.turns.sendCommand("openJobs", [
        { name, kind, ...due, work, max: 250 },
      ]);
      if ("refusal" in opened!) throw new Error(opened.refusal);
      return { job: opened!.id, started: `job of ${tag}` };
    };
    const input = z.object({ tag: z.string(), risky: z.boolean().default(isRisky) });
    const made = tool(name, { description: name, input, approve: ({ risky }) => risky, run });
    return kind === "tool" ? ({ ...made, background: true, startJob: run } as Tool) : made;
  }
}
