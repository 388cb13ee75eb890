import { assistant, conversation, type Conversation } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import type { StubBehaviour, StubRequest } from "@plexus/testing";
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { z } from "zod";
import { lastOf, useAssistants } from "../../support/assistants.ts";
import { pdf, png } from "../../support/files.ts";
import { sized } from "../../support/size.ts";

/** The bounds that docs/reference/defaults.md states for one step. */
const [MAX_GUESSES, MAX_HALVINGS] = [8, 14];

const rig = useAssistants();
const POISON = "FORBIDDEN";
const CONTENTS = {
  short: () => "A short text.",
  long: () => "A line of a report.\n".repeat(1_200),
  huge: () => "A line of a log.\n".repeat(20_000),
  poison: () => `This is ${POISON}.`,
  picture: (n: number) => ({ mediaType: "image/png", data: png(900, 900 + n, 9_000 + n) }),
  pdf: (n: number) => ({ mediaType: "application/pdf", data: pdf(3 + n) }),
  link: (n: number) => ({ mediaType: "image/png", url: `https://files.example/${n}.png` }),
};
type Content = keyof typeof CONTENTS;
const contents = fc.constantFrom(...(Object.keys(CONTENTS) as Content[]));

/** One turn of a history: the user sends a content, a tool returns it with or without approval, or the model says it. */
const turns = fc.record({
  by: fc.constantFrom("user", "look", "guarded", "model"),
  what: contents,
});
const providers = fc.record({
  context: fc.constantFrom(undefined, 4_000, 16_000, 60_000),
  statesContext: fc.boolean(),
  readsFiles: fc.boolean(),
  fetchesLinks: fc.boolean(),
  filter: fc.constantFrom(undefined, "code", "finish", "firewall", "vague"),
  summarizes: fc.boolean(),
});
type Provider = typeof providers extends fc.Arbitrary<infer T> ? T : never;

const refuse = (message: string, code?: string): StubBehaviour => {
  return { kind: "status", status: 400, body: { error: { message, code } } };
};
const FILTERS: Record<string, StubBehaviour> = {
  code: refuse("The prompt was filtered.", "content_filter"),
  finish: { kind: "reply", text: "", finishReason: "content-filter" },
  firewall: { kind: "status", status: 403, body: "<html><body>Blocked</body></html>" },
  vague: refuse("Bad request."),
};

/** The refusal with which a strict provider answers a request, if any. */
function refusalOf(rules: Provider, request: StubRequest): StubBehaviour | undefined {
  const raw = JSON.stringify(request.body);
  const files = raw.match(/"type":"(?:image_url|file)"/g)?.length ?? 0;
  const text = raw.replaceAll(/base64,[^"]+/g, "");
  if (rules.context && text.length / 4 + files * 1_500 > rules.context) {
    const size = rules.statesContext
      ? ` The maximum context length is ${rules.context} tokens.`
      : "";
    return refuse(`The prompt is too long.${size}`, "context_length_exceeded");
  }
  if (!rules.readsFiles && files > 0) return refuse("This model does not support image input.");
  const [link] = /https:\/\/files\.example\/\d+\.png/.exec(raw) ?? [];
  if (!rules.fetchesLinks && link) return refuse(`Error while downloading ${link}.`);
  if (rules.filter && raw.includes(POISON)) return FILTERS[rules.filter];
  return request.schema && !rules.summarizes ? refuse("Unknown field: schema.") : undefined;
}

function answerTo(request: StubRequest): StubBehaviour {
  if (request.schema) return { kind: "reply", json: { summary: "They talked.", decisions: [] } };
  const [, by, what, n] = /Order: (\w+) (\w+) (\d+)$/.exec(lastOf(request)) ?? [];
  if (by === undefined) return { kind: "reply", text: "Fine." };
  if (by !== "model") return { kind: "reply", toolCalls: [{ name: by, input: { what, n: +n! } }] };
  const said = CONTENTS[what as Content](0);
  return { kind: "reply", text: typeof said === "string" ? said.slice(0, 9_000) : "Fine." };
}

async function take(chat: Conversation, by: string, what: Content, n: number): Promise<void> {
  const content = CONTENTS[what](n);
  const sent =
    by !== "user"
      ? chat.send(`Order: ${by} ${what} ${n}`)
      : typeof content === "string"
        ? chat.send(content)
        : chat.send("Look at this.", { attachments: [content] });
  const end = await sent.result.catch(() => undefined);
  for (const { id } of end?.questions ?? []) await chat.answer(id, true).result.catch(() => null);
}

it(
  "answers a harmless message after any history, within the stated number of extra requests",
  { timeout: sized(120_000, 1_800_000) },
  async () => {
    const spec = {
      description: "Returns a content",
      input: z.object({ what: z.string(), n: z.number() }),
      run: ({ what, n }: { what: string; n: number }) => CONTENTS[what as Content](n),
    };
    const tools = [tool("look", spec), tool("guarded", { ...spec, approve: true })];
    const { mesh } = await rig.host(assistant("support", { tools }));
    let [chats, rules] = [0, undefined as Provider | undefined];
    let asked: StubRequest[] = [];
    rig.provider.always((request) => {
      // The model layer's probes and the summaries are not part of the search.
      if (lastOf(request).includes("harmless") && !request.schema) asked.push(request);
      return (rules && refusalOf(rules, request)) ?? answerTo(request);
    });
    const histories = fc.array(turns, { minLength: 1, maxLength: 7 });

    const property = fc.property(histories, providers, fc.nat(7), async (history, strict, from) => {
      const chat = conversation(mesh, "support", `chat-${chats++}`);
      rules = undefined;
      for (const [n, { by, what }] of history.entries()) {
        if (n >= from) rules = strict;
        await take(chat, by, what, n);
      }
      rules = strict;
      const extraRequests = async (text: string) => {
        asked = [];
        expect(await chat.send(text).result).toMatchObject({
          status: "completed",
          text: "Fine.",
        });
        expect(lastOf(asked.at(-1)!)).toContain(text);
        return asked.length - 1;
      };

      const first = await extraRequests("A harmless message.");
      expect(first).toBeLessThanOrEqual(MAX_GUESSES + (strict.context ? MAX_HALVINGS : 0));
      // A doubtful guess is checked once more, and the new messages may fill the context.
      const second = await extraRequests("Another harmless message.");
      expect(second).toBeLessThanOrEqual(strict.context ? 3 : 1);
      const third = await extraRequests("A third harmless message.");
      expect(third).toBeLessThanOrEqual(strict.context ? 1 : 0);
    });
    await fc.assert(property, { numRuns: sized(30, 600) });
  },
);
