// A project for `plexus replay`, and a stand-in that answers as its conversations were recorded.
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { jsonDigest } from "@plexus/core";
import type { ModelServer, StubReply, StubRequest } from "@plexus/testing";
import type { Finding } from "../../packages/cli/src/replay/findings.ts";
import type { Report } from "../../packages/cli/src/replay/report.ts";
import type { RecordedMessage } from "../interop/recordings/data.ts";
import { plexus } from "./cli.ts";

/** Conversations by their ids. */
export type Conversations = ReadonlyMap<string, readonly RecordedMessage[]>;

/** The output of `plexus replay --json`, with its exit code. */
export type Replayed = Report & { verdict: string; steps: Finding[]; code: number | null };

/** A number from 0 to 1 that depends only on the seed. */
export const chance = (...seed: unknown[]) =>
  Number.parseInt(jsonDigest(seed).slice(0, 8), 16) / 2 ** 32;

/** The URL by which a project outside the repository imports a package. */
export const sourceOf = (name: string) =>
  pathToFileURL(join(import.meta.dirname, "..", "..", "packages", name, "src", "index.ts")).href;

/** A folder whose `assistant.ts` exports `support`. Its tools leave a file if they run, and those named `refund` need approval. */
export class ReplayProject implements Disposable {
  readonly folder = mkdtempSync(join(tmpdir(), "plexus-replay-test-"));
  readonly env: Record<string, string>;

  constructor(provider: ModelServer, tools: readonly string[]) {
    this.env = {
      PLEXUS_LLM_BASE_URL: provider.url,
      PLEXUS_LLM_MODEL: "stub",
      PLEXUS_LLM_PRICE: "1,1",
    };
    this.write(
      "assistant.ts",
      `import { writeFileSync } from "node:fs";
      import { assistant } from "${sourceOf("assistant")}";
      const run = () => writeFileSync(${JSON.stringify(join(this.folder, "ran"))}, "");
      const check = (value) => ({ value });
      export const support = assistant("support", {
        instructions: ({ id }) => "Conversation " + id,
        maxTokens: 100,
        tools: ${JSON.stringify(tools)}.map((name) => ({
          name, description: name, schema: { type: "object" }, approve: name === "refund", check, run,
        })),
      });`,
    );
    this.write("package.json", '{"type":"module"}');
  }

  get hasRunTool(): boolean {
    return existsSync(join(this.folder, "ran"));
  }

  write(name: string, content: string): void {
    mkdirSync(dirname(join(this.folder, name)), { recursive: true });
    writeFileSync(join(this.folder, name), content);
  }

  /** Writes `chats.jsonl`. */
  save(conversations: Conversations): void {
    const lines = [...conversations].map(([id, messages]) => JSON.stringify({ id, messages }));
    this.write("chats.jsonl", lines.join("\n"));
  }

  run(...args: string[]) {
    return plexus(["replay", "support", ...args], {
      cwd: this.folder,
      env: this.env,
      alone: false,
    });
  }

  async json(...args: string[]): Promise<Replayed> {
    const { stdout, code } = await this.run("--json", ...args);
    return { ...(JSON.parse(stdout) as Replayed), code };
  }

  [Symbol.dispose](): void {
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/** Names each reply of the conversations as `<id>#<number from 0>`. */
export function stepsOf(conversations: Conversations): Map<string, StubReply> {
  const steps = new Map<string, StubReply>();
  for (const [id, messages] of conversations) {
    const replies = messages.filter(({ role }) => role === "assistant");
    for (const [at, { content, tool_calls: calls }] of replies.entries()) {
      const toolCalls = (calls ?? []).map(({ function: { name, arguments: given } }) => ({
        name,
        input: JSON.parse(given) as unknown,
      }));
      steps.set(`${id}#${at}`, { text: content ?? "", toolCalls });
    }
  }
  return steps;
}

/** The step that a request of the project's assistant asks for. */
export function stepAsked({ messages }: StubRequest): string {
  const id = messages[0]!.text.replace("Conversation ", "");
  return `${id}#${messages.filter(({ role }) => role === "assistant").length}`;
}

/** A reply that calls another tool, or the same one with other input. It carries the name of its step. */
export function altered(step: string, { toolCalls = [] }: StubReply): StubReply {
  return { toolCalls: [{ name: toolCalls[0]?.name ?? "refund", input: { step } }] };
}

/** The names of the steps that {@link altered} has changed, as a report lists them. */
export function alteredIn({ steps }: Replayed): unknown[] {
  return steps.map(
    ({ candidate }) => (Object(candidate.calls[0]?.input) as { step?: string }).step,
  );
}

const chat = (order: string) => [
  { role: "user", content: `Where is order ${order}?` },
  {
    role: "assistant",
    content: null,
    tool_calls: [
      {
        id: "a",
        type: "function",
        function: { name: "lookup", arguments: JSON.stringify({ order }) },
      },
    ],
  },
  { role: "tool", tool_call_id: "a", content: "shipped" },
  { role: "assistant", content: `Order ${order} has shipped.` },
  { role: "user", content: "Thanks" },
  { role: "assistant", content: "You are welcome." },
];

/** Conversations of three steps: a call of `lookup`, an answer, and a second answer. */
export function shopConversations(count: number): Map<string, RecordedMessage[]> {
  return new Map(
    Array.from({ length: count }, (_, at) => [`c${at}`, chat(`A${at}`) as RecordedMessage[]]),
  );
}
