import { isSegment, markSegments, messageTokens, partsOf } from "@plexus/core";
import { seededRandom, type StubBehaviour } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { deployment, useModels } from "../../../../test/support/models.ts";
import type { Message, ToolCall } from "../base/model.ts";
import { upperBound } from "../providers/prices/price.ts";
import { tool } from "./tool.ts";

const models = useModels();

const tools = [
  tool("look", { description: "Looks", input: z.object({}), run: () => "rain" }),
  tool("shop.count", { description: "Counts", input: z.number(), run: () => 1 }),
];
const STORY = "A long story. ".repeat(200);
const PNG = `iVBORw0KGgo${"A".repeat(1_101)}`;
const TOO_LONG: StubBehaviour = {
  kind: "status",
  status: 400,
  message: "This model's maximum context length is 100 tokens. The prompt is too long.",
};

/** One turn as a conversation stores it: also turns without an answer, ids that repeat, blank texts, and files. */
function randomTurn(random: () => number, turn: number): Message[] {
  const pick = <T>(of: readonly T[]): T => of[Math.floor(random() * of.length)]!;
  const rarely = <T>(odd: readonly T[], usual: T): T => (random() < 0.1 ? pick(odd) : usual);
  const note = { mediaType: "text/plain", data: Buffer.from("A note").toString("base64") };
  const asked: Message = {
    role: "user",
    text: rarely([" "], `${turn} ${STORY}`),
    ...rarely([{ attachments: [note] }], {}),
  };
  const call = {
    id: rarely(["", "a:b"], `call${String(turn % 23).padStart(5, "0")}`),
    ...rarely<Omit<ToolCall, "id">>([{ name: "shop.count", input: 3 }], {
      name: "look",
      input: {},
    }),
  };
  const output = rarely<unknown>(["", { mediaType: "image/png", data: PNG }], { story: STORY });
  const working: Message[] = [
    { role: "assistant", text: pick(["", "So."]), toolCalls: [call] },
    { role: "tool", results: [{ id: call.id, name: call.name, output }] },
  ];
  const answer: Message[] = [{ role: "assistant", text: `Answer ${turn}` }];
  return [asked, ...pick([[], working]), ...pick([[], answer, answer])];
}

test.for([
  { provider: "openai", model: "gpt-4o" },
  { provider: "anthropic", model: "claude-sonnet-4-6" },
  { provider: "google", model: "gemini-3-pro-preview" },
  { provider: "mistral", model: "mistral-small-2603" },
  { provider: "perplexity", model: "sonar" },
] as const)("$provider gets the same requests with segments as without", async (seat) => {
  const random = seededRandom(3);
  const server = await models.server();
  const llm = await models.open({
    groups: { default: { deployments: [deployment(server, seat)] } },
  });
  async function sent(messages: Message[], refused: boolean): Promise<unknown[]> {
    const before = server.calls.length;
    if (refused) server.next(TOO_LONG);
    await llm.run("clerk", { system: "Be kind.", messages, tools }, { cache: false });
    await llm.generate("clerk", { messages }, { cache: false }); // no loop has mended its ids
    return [upperBound({ messages }, 0), ...server.calls.slice(before).map(({ body }) => body)];
  }

  const history: Message[] = [];
  for (let turn = 1; turn <= 48; turn++) {
    history.push(...randomTurn(random, turn));
    markSegments(history, messageTokens);
    if (turn === 32)
      history.splice(
        0,
        history.findIndex(({ role }, at) => at > 9 && role === "user"),
      );
    if (turn % 8 !== 0) continue;
    const messages = [...history, { role: "user", text: "And now?" } as const];
    const refused = turn === 24;
    expect(await sent(messages, refused)).toEqual(await sent(structuredClone(messages), refused));
  }
  expect(partsOf(history).filter(isSegment).length).toBeGreaterThan(3);
});

test("an old result is read only to be sent", async () => {
  const server = await models.server();
  const llm = await models.open({ groups: { default: { deployments: [deployment(server)] } } });
  let reads = 0;
  const output = {
    get story() {
      reads++;
      return STORY;
    },
  };
  const messages = Array.from({ length: 20 }, (_, at): Message[] => [
    { role: "user", text: STORY },
    { role: "assistant", text: "", toolCalls: [{ id: `c${at}`, name: "look", input: {} }] },
    { role: "tool", results: [{ id: `c${at}`, name: "look", output: at === 6 ? output : STORY }] },
    { role: "assistant", text: "So it is." },
  ]).flat();
  markSegments(messages, messageTokens);
  const summary = { maxTokens: 1_000_000 };
  const ask = (prompt: string) => llm.run("clerk", { messages, prompt, tools }, { summary });
  await ask("First");

  reads = 0;
  await ask("Second");
  expect(reads).toBe(1);
});
