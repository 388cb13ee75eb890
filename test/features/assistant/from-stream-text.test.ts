import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { spawnNode } from "@plexus/testing";
import { expect, it, onTestFinished } from "vitest";
import { useAssistants } from "../../support/assistants.ts";
import { claude, found, says, searches, thinking } from "../../support/claude-search.ts";
import { comparable, reading } from "../../support/ui-parts.ts";

const rig = useAssistants();
const guide = readFileSync(
  join(import.meta.dirname, "../../../docs/guides/from-stream-text.md"),
  "utf8",
);
const blockOf = (kind: string) => new RegExp(`\`\`\`${kind}\\n([^]*?)\`\`\``).exec(guide)![1]!;
const diff = blockOf("diff").split("\n");
const without = (sign: string) =>
  diff.flatMap((line) => (line.startsWith(sign) ? [] : [line.slice(1)])).join("\n");

/** Posts one message to the route, and prints the stream as one line of JSON. */
const CLIENT = `
import { POST } from "./route.ts";
const messages = [{ id: "m", role: "user", parts: [{ type: "text", text: "Rome?" }] }];
const init = { method: "POST", headers: { "content-type": "application/json" } };
const body = JSON.stringify({ id: "c", messages });
const response = await POST(new Request("http://shop.invalid/api/chat", { ...init, body }));
console.log("stream", JSON.stringify(await response.text()));
`;

const calls = (name: string) =>
  [
    { type: "tool_use", id: `toolu_${name}`, name, input: {} },
    { type: "input_json_delta", partial_json: '{"city":"Rome"}' },
  ] as const;

async function partsOf(route: string) {
  const folder = mkdtempSync(join(import.meta.dirname, "..", "..", ".page-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const login = 'export const signedIn = async (_: Request) => ({ user: "ada" });';
  const files = { route, login, tools: blockOf("ts"), client: CLIENT };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, `${name}.ts`), text);
  rig.provider.next(
    claude("tool_use", thinking("Hm."), searches, found, calls("weather"), calls("trains")),
    claude("end_turn", says("It rains. Take the 9:10.")),
  );
  const env = {
    ANTHROPIC_BASE_URL: rig.provider.url,
    ANTHROPIC_API_KEY: "key",
    PLEXUS_SERVERS: rig.meshes.broker.url,
    PLEXUS_MESH: rig.meshes.name,
  };
  await using client = spawnNode(join(folder, "client.ts"), { env });
  const line = await client.waitForLine(/^stream /, 60_000);
  return comparable(await reading(new Response(JSON.parse(line.slice(7)) as string)).done);
}

it("the guide's diff has at most 20 lines", () => {
  expect(diff.filter((line) => /^[+-]/.test(line)).length).toBeLessThanOrEqual(20);
});

it("a page gets the same parts from the guide's route before and after its diff", async () => {
  const before = await partsOf(without("+"));
  expect(before.map(({ type }) => type)).toEqual(
    expect.arrayContaining(["reasoning", "source-url", "tool-web_search", "tool-trains", "text"]),
  );
  const after = await partsOf(without("-"));
  // Anthropic's library makes up the id of a source.
  for (const part of [...before, ...after]) delete part["sourceId"];
  expect(after).toEqual(before);
  expect(rig.provider.calls.at(-1)!.body).toMatchObject({ thinking: { budget_tokens: 2_000 } });
}, 150_000);
