import { readFileSync } from "node:fs";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import type { DeploymentSpec } from "@plexus/llm";

/** The folder with the public data sets, which CONTRIBUTING.md describes. Without it, the tests of this folder are skipped. */
export const DATA_FOLDER = process.env["PLEXUS_TEST_DATA"] || undefined;

/** An HTTP answer of a provider, from the test recordings of pydantic/pydantic-ai (Pydantic Services Inc., MIT license). */
export interface RecordedAnswer {
  readonly source: string;
  readonly host: string;
  readonly api: "chat" | "responses" | "messages" | "gemini";
  readonly model: string;
  readonly stream: boolean;
  readonly status: number;
  readonly body: string;
}

/** A message in OpenAI's format, from the airline trajectories of sierra-research/tau-bench (Sierra, MIT license). */
export interface RecordedMessage {
  readonly role: "system" | "user" | "assistant" | "tool";
  readonly content?: string | null;
  readonly tool_calls?:
    | readonly { id: string; function: { name: string; arguments: string } }[]
    | null;
}

type Provider = NonNullable<DeploymentSpec["provider"]>;
const CHAT_HOSTS: Readonly<Record<string, Provider>> = {
  "api.openai.com": "openai",
  "openrouter.ai": "openrouter",
  "api.groq.com": "groq",
  "api.mistral.ai": "mistral",
  "api.deepseek.com": "deepseek",
};

/** The provider and the format of a recording. */
export function seatOf({ api, host }: RecordedAnswer): Partial<DeploymentSpec> {
  if (api === "messages") return { provider: "anthropic" };
  if (api === "gemini") return { provider: "google" };
  const provider = api === "responses" ? "openai" : (CHAT_HOSTS[host] ?? "openai-compatible");
  return { provider, ...(provider === "openai" && { api }) };
}

export function recordedAnswers(): RecordedAnswer[] {
  const lines = unpacked("provider-answers.jsonl.gz").trim().split("\n");
  return lines.map((line) => JSON.parse(line) as RecordedAnswer);
}

/** Each conversation up to the last reply that ends a turn. */
export function recordedConversations(): RecordedMessage[][] {
  const runs = JSON.parse(unpacked("tau-bench-airline.json.gz")) as { traj: RecordedMessage[] }[];
  return runs.map(({ traj }) => traj.slice(0, traj.findLastIndex(endsTurn) + 1));
}

function endsTurn({ role, tool_calls: calls }: RecordedMessage): boolean {
  return role === "assistant" && !calls;
}

function unpacked(file: string): string {
  return gunzipSync(readFileSync(join(DATA_FOLDER!, file))).toString();
}
