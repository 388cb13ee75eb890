import {
  MeshError,
  assistantContract,
  conversationThread,
  jsonDigest,
  quote,
  toJson,
  type ConversationAddress,
  type ConversationEntry,
} from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { branchBackwards } from "../client/backwards.ts";
import { exported } from "../formats/export.ts";
import { assertCopyComplete, isUnfinished } from "../log/copy.ts";
import { casesIn, type Case } from "./cases.ts";
import { literal } from "./literal.ts";

/** How a conversation becomes a test file. */
export interface TestFileOptions {
  /** The specifier by which the file imports the assistant's module. Default `../assistant.ts`. */
  readonly module?: string | undefined;
  /** The model that checks the meaning of the answers. Default: none. */
  readonly judge?: string | undefined;
  /** The number of most recent answers that become tests. Default 10. */
  readonly turns?: number | undefined;
}

/** A file of evals for `node:test` and vitest. */
export interface TestFile {
  /** A file name that is safe on every system. */
  readonly name: string;
  readonly source: string;
  readonly tests: number;
  /** The number of earlier answers that have no test. */
  readonly omitted: number;
}

/** The specifier of a generated import. Written out, it would look like an import of this file to the tools that scan it. */
const entry = (name: string): string => literal(`plexus/${name}`);
/* Recorded text goes to the judge as its reference, and never into a criterion, which the judge reads as an instruction. */
const SAME_MEANING =
  "It tells the user the same facts and decisions as the reference, in any words.";
const NO_COMPLAINT =
  "It avoids the fault for which a user has rated the answer in the reference down.";

/**
 * Writes one eval for each answer of a stored conversation. Each begins with the recorded history, sends the user's message to the real
 * model, and answers its calls with the recorded results. Rejects with `INVALID_INPUT` if no message has been answered.
 */
export async function testFileOf(
  mesh: Mesh,
  assistant: string,
  address: ConversationAddress,
  options: TestFileOptions = {},
): Promise<TestFile> {
  const log = {
    store: mesh.threads(assistantContract(assistant)),
    thread: conversationThread(address),
  };
  const stored = (await Array.fromAsync(branchBackwards(log))).toReversed();
  if (isUnfinished(stored)) assertCopyComplete({ copying: true });
  const entries = stored.map(({ event }): ConversationEntry => event);
  const all = casesIn(entries);
  if (all.length === 0) {
    const text = `Assistant ${assistant} has no conversation ${quote(address.id)} of this user and tenant in which it has answered a message.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  const cases = all.slice(-(options.turns ?? 10));
  const omitted = all.length - cases.length;
  const messages = exported(entries, "ui");
  const places = cases.map(({ message }) => messages.findIndex(({ id }) => id === message.id));
  const tests = cases.map((one, at) => testOf(one, assistant, omitted + at + 1, places[at]!));
  const history = toJson(messages.slice(0, Math.max(...places)));
  const source = [headOf(address, options, omitted), ...tests, tailOf(history)].join("\n");
  // The digest keeps apart the conversations of different users that have the same id.
  const stem = `${assistant}-${address.id.replaceAll(/[^\w-]+/g, "_").slice(0, 40)}`;
  const name = `${stem}-${jsonDigest(log.thread).slice(0, 6)}.test.ts`;
  return { name, source, tests: cases.length, omitted };
}

function headOf(
  { user, tenant }: ConversationAddress,
  { module = "../assistant.ts", judge }: TestFileOptions,
  omitted: number,
): string {
  const note = omitted > 0 ? `\n// Its first ${omitted} answers have no test.` : "";
  return `// Evals from a stored conversation. They call the real model, which costs money, and run no tool.${note}
// This file holds a customer's words. Remove personal data before you commit it.
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import type { Assistant } from ${entry("assistant")};
import { testChat, type RecordedCall, type TestChat, type TestChatOptions } from ${entry("testing")};

// Only vitest defines import.meta.env, so the file runs in both test runners.
const runner = "env" in import.meta ? "vitest" : "node:test";
const { test } = (await import(runner)) as typeof import("node:test");
if (existsSync(".env")) process.loadEnvFile(".env");

// The module that exports the assistant:
const definitions = await import(${literal(module)});
// A model that checks the meaning of each answer, such as "openai/gpt-5.5". Without one, only the calls are checked.
const judge: string | undefined = ${judge === undefined ? "undefined" : literal(judge)};
const repeating = { runs: 3, passRate: 0.6 };
const owner = ${literal({ user, tenant })};
const shared = { live: true, judge, maxUsd: 1, ...owner };
const limits = { timeout: 600_000 };
`;
}

function testOf(one: Case, assistant: string, number: number, place: number): string {
  const { text, attachments, context, pageContext } = one.message;
  const stubs = one.results.map(({ call: { name, input }, output, failed }) => {
    return { name, input, output: output ?? null, failed };
  });
  const sending = toJson({ attachments, context, pageContext });
  const lines = [
    `const turn = await chat.send(${literal(text)}, ${literal(sending, 4)});`,
    ...checksOf(one),
  ];
  return `test(${literal(`${assistant}: answer ${number}`)}, limits, () => {
  const stubs: RecordedCall[] = ${literal(toJson(stubs), 2)};
  return evaluate(${literal(one.speaker ?? assistant)}, { from: history().slice(0, ${place}), stubs }, async (chat) => {
    ${lines.join("\n    ")}
  });
});
`;
}

/** A test expects the recorded answer again, unless that answer has failed or a person has objected to it. */
function checksOf({ calls, refused, answer, complaint, isUnfinished: isCut }: Case): string[] {
  const checks = ['assert.equal(turn.status, "completed");'];
  for (const { name, input } of refused) {
    checks.push(
      "// A person has refused this call, so the test fails while the assistant still makes it.",
      `for (const call of turn.calls) assert.notDeepEqual(call, ${literal(toJson({ name, input }), 4)});`,
    );
  }
  if (complaint) {
    const earlier = JSON.stringify({ earlierAnswer: answer, comment: complaint.comment });
    return [
      ...checks,
      "// The user has rated the recorded answer down. Add assertions for a good one, or name a judge.",
      judged(NO_COMPLAINT, earlier),
    ];
  }
  if (refused.length > 0) return checks;
  if (isCut)
    return [...checks, "// The recorded turn has not ended well. Add assertions for a good one."];
  const names = [...new Set(calls.map(({ name }) => name))].toSorted();
  checks.push(
    "const called = new Set(turn.calls.map(({ name }) => name));",
    `assert.deepEqual([...called].sort(), [${names.map((name) => literal(name)).join(", ")}]);`,
  );
  return answer === "" ? checks : [...checks, judged(SAME_MEANING, answer)];
}

function judged(criterion: string, reference: string): string {
  return `if (judge) await chat.judge(${literal(criterion)}, ${literal({ reference }, 4)});`;
}

function tailOf(history: unknown): string {
  return `async function evaluate(name: string, options: TestChatOptions, run: (chat: TestChat) => Promise<void>) {
  const exported = Object.values(definitions) as Partial<Assistant>[];
  const assistant = exported.find((one) => one?.kind === "assistant" && one.name === name);
  assert.ok(assistant, \`The module in "definitions" exports no assistant \${name}.\`);
  const chat = await testChat(assistant as Assistant, { ...shared, ...options });
  try {
    await chat.repeat(repeating, run);
  } finally {
    await chat[Symbol.asyncDispose]();
  }
}

function history(): unknown[] {
  return ${literal(history, 2)};
}
`;
}
