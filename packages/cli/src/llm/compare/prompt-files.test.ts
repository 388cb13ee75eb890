import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { loadJudge } from "./judge.ts";
import { readPrompts } from "./prompt-files.ts";

const folder = mkdtempSync(join(tmpdir(), "plexus-prompts-"));
afterAll(() => rmSync(folder, { recursive: true }));
async function read(name: string, content: string | Buffer) {
  writeFileSync(join(folder, name), content);
  return (await readPrompts(join(folder, name))).map(({ row }) => [row.prompt, row.expected]);
}
const prompt = 'Say "é",\nplease';
const cell = '"Say ""é"",\r\nplease"';

test.each(
  Object.entries({
    "excel.csv": `\uFEFFsep=;\r\nPrompts;;\r\n;;\r\nQuestion;Expected answer;\r\n${cell};007;\r\n;;\r\nHi;;`,
    "chat.csv": ["```csv", "Prompts", "prompt,expected", `${cell},007`, "Hi", "```"].join("\n"),
    "joined.txt": `\uFEFFprompt\texpected\r\n${cell}\t007\r\n\uFEFFHi\r\n\u001A`,
    "tuning.jsonl": `${JSON.stringify({
      messages: [
        { role: "user", content: prompt },
        { role: "assistant", content: "007" },
      ],
    })}\r\n\r\n"Hi"`,
    "wrapped.json": JSON.stringify({ prompts: [{ input: prompt, ideal: "007" }, "Hi"] }, null, 2),
    "list.yaml": '- prompt: |-\n    Say "é",\n    please\n  expected: 007\n- Hi\n',
  }),
)("%s gives the same prompts", async (name, content) => {
  expect(await read(name, content)).toEqual([
    [prompt, "007"],
    ["Hi", undefined],
  ]);
});

test("a text has a prompt in each line, or between rules", async () => {
  expect(await read("a.txt", "a, b\n\nc\nd")).toHaveLength(3);
  expect(await read("a.txt", "a\n\nb\n---\nc")).toHaveLength(2);
});

test.each([
  ["a.csv", "prompt,expected\nHi, you,x", /line 2: 3 cells/],
  ["a.csv", 'prompt\n"a\nb"\n"open', /line 4: a cell begins with a quote/],
  ["a.csv", "Hi,x", /no column called prompt/],
  ["a.jsonl", '"a"\n{"promt":"b"}', /line 2: it has no prompt/],
  ["a.jsonl", '"a"\n{"prompt"', /line 2 cannot be read/],
  ["a.txt", "\n", /no prompts/],
])("%s with %j is refused", async (name, content, message) => {
  await expect(read(name, content)).rejects.toThrow(message);
});

test.each([
  ["It is PARIS.", "Paris", 1],
  ["Paris", "Paris.", 1],
  ["It is 4.", 4, 1],
  ["42, -4, 0.4 or 4.5", "4", 0],
  ["invalid", "valid", 0],
  ["首都は東京です", "東京", 1],
  ["colour", ["color", "colour"], 1],
  ["[1]", [1, 2], 0],
  ['{ "b": 2, "a": 1 }', { a: 1, b: 2 }, 1],
  ['{ "b": 2, "a": 1 }', '{"a":1,"b":2}', 1],
])("the answer %j, expected %j, scores %i", async (text, expected, score) => {
  const judge = await loadJudge(undefined);
  expect(await judge(text, { prompt, expected }, new AbortController().signal)).toMatchObject({
    score,
  });
});

test.each([
  ["deep.json", 100_000],
  ["deep.yaml", 200],
  ["deeper.yaml", 5_000],
])("%s with %i levels is refused by name", async (name, levels) => {
  await expect(read(name, "[".repeat(levels) + "]".repeat(levels))).rejects.toThrow(
    "is nested more than 100 levels deep",
  );
});
