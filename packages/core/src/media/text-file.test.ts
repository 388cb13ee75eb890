import { describe, expect, it } from "vitest";
import { attachmentIn, textIn, textProblem, type Attachment } from "./attachment.ts";

const TEXTS = ["name;sum\r\nMüller;12\r\n", "Иван,12\r\n"];
const TYPES = ["text/csv", "application/vnd.ms-excel", "application/octet-stream", "", undefined];
const NOT_UTF8: unknown = expect.stringMatching(/^orders.csv is not in UTF-8/);
const utf16 = (text: string) => Buffer.from(text, "utf16le");

function fileOf(mediaType: string | undefined, data: Uint8Array, name = "orders.csv"): Attachment {
  const file = attachmentIn({ mediaType, data, name });
  if (typeof file === "string") throw new Error(file);
  return file;
}

describe.each(TYPES)("a text file of the type %j", (type) => {
  it.each(TEXTS)("is the same text in UTF-8 and in UTF-16 with a mark: %j", (text) => {
    const marked = `\uFEFF${text}`;
    const forms = [Buffer.from(text), Buffer.from(marked), utf16(marked), utf16(marked).swap16()];
    expect(forms.map((data) => textIn(fileOf(type, data)))).toEqual(forms.map(() => text));
  });

  it.each([
    ["Windows-1252", Buffer.from(TEXTS[0]!, "latin1")],
    ["Latin UTF-16 without a mark", utf16(TEXTS[0]!)],
    ["Cyrillic UTF-16 without a mark", utf16(TEXTS[1]!)],
    ["UTF-16 that is cut off", utf16("\uFEFFabc").subarray(0, 7)],
    ["UTF-32", utf16("\uFEFF\0a\0b\0")],
  ])("in %s is refused with the cause", (_, data) => {
    const file = fileOf(type, data);
    expect([textIn(file), textProblem(file)]).toEqual([undefined, NOT_UTF8]);
  });
});

it.each([
  ["windows-1252", Buffer.from("Zoë \x80", "latin1")],
  ['"UTF-16LE"', utf16("Zoë €")],
  ["utf-16", utf16("\uFEFFZoë €").swap16()],
])("a file whose type states the charset %s is stored as UTF-8", (charset, data) => {
  const stored = { mediaType: "text/csv", data: Buffer.from("Zoë €").toString("base64") };
  const url = `data:text/csv;charset=${charset};base64,${data.toString("base64")}`;
  expect(attachmentIn({ mediaType: `text/csv; charset=${charset}`, data })).toEqual(stored);
  expect(attachmentIn({ mediaType: "text/csv", url })).toEqual(stored);
});

it.each<[string, string, number[]]>([
  ["a workbook", "application/vnd.ms-excel", [0xd0, 0xcf, 0x11, 0xe0, 0xa1, 0xb1, 0x1a, 0xe1, 0]],
  ["an archive", "application/zip", [80, 75, 3, 4, 20, 0, 8, 8]],
  ["zeros", "application/octet-stream", [0, 0, 0, 0]],
  ["a drawing in XML", "image/x-drawing", [60, 97, 47, 62]],
])("%s is no text file", (_, type, bytes) => {
  const file = fileOf(type, Uint8Array.from(bytes), "orders");
  expect([textIn(file), textProblem(file)]).toEqual([undefined, undefined]);
});

it("a log with colors and a stray zero stays readable", () => {
  const text = "\u001B[31mThe disk has failed\u001B[0m at block 7.\0\n";
  expect(textIn(fileOf("text/plain", Buffer.from(text)))).toBe(text);
});
