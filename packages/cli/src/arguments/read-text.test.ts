import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { afterAll, expect, test } from "vitest";
import { limitLines, linesOf, readTextFile } from "./read-text.ts";

const folder = mkdtempSync(join(tmpdir(), "plexus-text-"));
afterAll(() => rmSync(folder, { recursive: true }));

function save(bytes: Uint8Array): string {
  const path = join(folder, "text");
  writeFileSync(path, bytes);
  return path;
}

function utf8(text: string): Buffer {
  return Buffer.from(text);
}

test.each(["", "\uFEFF"])("UTF-8 with the mark %j is read as it was typed", async (mark) => {
  const path = save(utf8(`${mark}Zoë 日本 👩‍💻`));
  expect(await readTextFile(path)).toBe("Zoë 日本 👩‍💻");
  expect(await Array.fromAsync(linesOf(path))).toEqual(["Zoë 日本 👩‍💻"]);
});

test.each([
  ["Windows-1252", Buffer.from('{"name":"Zoë"}', "latin1")],
  ["Windows-1252 that shows only in the last byte", Buffer.from("Zoë", "latin1")],
  ["UTF-16 with a mark", Buffer.from("\uFEFF{}", "utf16le")],
  ["UTF-16 without a mark", Buffer.from("{}", "utf16le")],
])("%s is refused with the file's name and the remedy", async (_encoding, bytes) => {
  const path = save(bytes);
  const message = expect.stringMatching(/\/text is not in UTF-8\..*CSV UTF-8.*-Encoding utf8/);
  await expect(readTextFile(path)).rejects.toMatchObject({ code: "USAGE", message });
  await expect(Array.fromAsync(linesOf(path))).rejects.toMatchObject({ code: "USAGE", message });
});

test("lines end at line feeds alone, however long they are and wherever they are cut into pieces", async () => {
  const long = "ë".repeat(300_001); // characters lie across the ends of pieces
  const lines = [`a\u2028b\u2029c`, "", `x${long}`, "lone\rreturn", "\u0085", long];
  for (const end of ["\n", "\r\n"]) {
    const read = await Array.fromAsync(linesOf(save(utf8(lines.join(end)))));
    expect(read).toEqual(lines);
  }
  expect(await Array.fromAsync(linesOf(save(Buffer.from("a\n"))))).toEqual(["a"]);
});

test("a file that is missing or a folder is a usage error", async () => {
  await expect(readTextFile(join(folder, "none"))).rejects.toMatchObject({ code: "USAGE" });
  await expect(readTextFile(folder)).rejects.toThrow("it is a folder");
});

test("a line may be as long as the limit, however many there are, and a longer one is named", async () => {
  const most = 2 ** 20;
  const line = `${"é".repeat(most / 2)}\n`;
  expect(await Array.fromAsync(linesOf(save(utf8(line.repeat(3))), most))).toHaveLength(3);
  await expect(Array.fromAsync(linesOf(save(utf8(`a\nb\n${line}x${line}`)), most))).rejects.toThrow(
    /^Line 4 of .* is longer than the limit of 1 MiB/,
  );
});

test("a line without an end in a pipe is refused behind the lines before it", async () => {
  const half = Buffer.alloc(2 ** 19, "a");
  const input = Readable.from([half, half, utf8("\n"), half, half, half, half]);
  const reader = createInterface({ input });
  limitLines(input, "the pipe", 2 ** 20);
  const lines = reader[Symbol.asyncIterator]();
  expect((await lines.next()).value).toHaveLength(2 ** 20);
  await expect(lines.next()).rejects.toThrow(
    "A line of the pipe is longer than the limit of 1 MiB",
  );
});
