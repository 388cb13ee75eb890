import {
  attachmentBytes,
  attachmentTokens,
  describeAttachment,
  forModel,
  referenceOf,
  type Attachment,
  type Checkpointer,
  type ConversationEntry,
  type PromptMessage,
} from "@plexus/core";
import { encodeParts } from "@plexus/workflow";
import { describe, expect, it } from "vitest";
import { readState, type ConversationState } from "../log/state.ts";
import { admissionEffect } from "../log/transcript.ts";
import { applyWithReferences } from "./fold.ts";
import { filesIn } from "./holders.ts";
import { assertBytesFit, sizeOfMessage } from "./limits.ts";
import { withReferences } from "./references.ts";
import { decodeState, encodeState, withoutUnchecked } from "./snapshot.ts";
import { TurnFiles } from "./turn-files.ts";

const MIB = 1024 * 1024;
const data = Buffer.alloc(30_000, "\xFF\xD8\xFF.", "latin1").toString("base64");
const photo: Attachment = { mediaType: "image/jpeg", name: "a.jpg", data };
const said: PromptMessage = { role: "user", text: "Look.", attachments: [photo] };
const answered = (output: unknown): PromptMessage => ({
  role: "tool",
  results: [{ id: "1", name: "camera", output }],
});
const files = (bytes: number) => ({ text: 0, files: bytes });
const empty = () => readState({ snapshot: undefined, records: [] });
const restored = (state: ConversationState) =>
  decodeState({ position: 9, parts: encodeState(state, 100) });
const message = (id: string, text: string, attachments: Attachment[] = []): ConversationEntry => ({
  type: "message",
  id,
  text,
  attachments,
  whileBusy: "wait",
});
const add = (state: ConversationState, event: ConversationEntry) =>
  applyWithReferences(state, { event, position: 5, at: 0 }, 4);

describe("a reference", () => {
  it("has the size, the tokens and the description of its file", () => {
    const [reference] = filesIn(withReferences([answered({ photo })], 3));

    expect(referenceOf(reference)).toMatchObject({ at: 3 });
    for (const measure of [attachmentBytes, attachmentTokens, describeAttachment])
      expect(measure(reference!)).toEqual(measure(photo));
    const result = { name: "camera", output: "", attachments: [reference!] };
    expect(forModel(result).attachments).toEqual([reference]);
  });

  it("replaces neither a small file, nor a URL, nor a file in a call's input", () => {
    const attachments = [
      { mediaType: "image/jpeg", data: data.slice(0, 400) },
      { mediaType: "image/jpeg", url: "https://example.test/a.jpg" },
    ];
    const toolCalls = [{ id: "1", name: "print", input: { attachments: [photo] } }];
    const messages = [
      { ...said, attachments },
      { role: "assistant", text: "", toolCalls },
    ];

    expect(withReferences(messages, 3)).toBe(messages);
  });

  it("becomes a note if the log lacks its file", async () => {
    const store = { read: async () => ({ snapshot: undefined, records: [] }) };
    const { withFiles } = new TurnFiles(store as unknown as Checkpointer, "c");
    const plain = answered("No file.");

    const read = await withFiles([...withReferences([said, answered(photo)], 3), plain]);

    const note = "cannot be shown to you now: a.jpg, image/jpeg, 30 KB";
    expect(filesIn(read).map((one) => atob(one.data as string))).toEqual([
      expect.stringContaining(note),
    ]);
    expect(JSON.stringify(read[1])).toContain(note);
    expect(read[2]).toBe(plain);
  });
});

describe("a snapshot", () => {
  it("restores the references of messages, results and the summary", () => {
    const messages = [said, answered({ photo }), answered(photo)];
    const summary = { text: "Earlier.", decisions: [], files: [photo] };
    const state = withReferences({ ...empty(), messages, summary }, 3);

    expect(JSON.stringify(state)).not.toContain(data);
    expect(restored(state)).toEqual(state);
  });

  it("does not take a tool's output for a reference", () => {
    const storedFiles = filesIn(withReferences([said], 3));
    const output = { result: "", storedFiles, attachments: storedFiles };
    const state = { ...empty(), messages: [answered(output)] };

    expect(restored(state)).toEqual(state);
    expect(filesIn(restored(state))).toEqual([]);
  });
});

const standIn = (standsFor: object) => ({ mediaType: "text/plain", data: "", standsFor });
const decoded = (fields: object) =>
  decodeState({ position: 9, parts: encodeParts([{ ...empty(), ...fields }], 100) });
const left = (fields: object, ...checked: string[]) =>
  filesIn(withoutUnchecked(decoded(fields), new Set(checked)));

describe("a snapshot of 0.10.0", () => {
  const reference = filesIn(withReferences([said], 3))[0]!;

  it("gives the references in its stand-ins and in its tools' outputs", () => {
    const output = { result: "Done.", note: "A file is attached.", storedFiles: [reference] };
    const messages = [{ ...said, attachments: [standIn(reference)] }, answered(output)];

    expect(decoded({ messages }).messages).toEqual([
      { ...said, attachments: [reference] },
      {
        role: "tool",
        results: [{ id: "1", name: "camera", output: "Done.", attachments: [reference] }],
      },
    ]);
  });

  it("withholds a file whose checks have seen only its stand-in", () => {
    const effect = admissionEffect("1");
    const attachments = [standIn({ ...reference, unchecked: effect })];
    const messages = [{ ...said, attachments }];
    const waiting = [{ ...message("1", ""), attachments, guarded: true }];

    expect(left({ waiting })).toEqual([reference]);
    expect(left({ messages }, effect)).toEqual([reference]);
    expect(left({ messages }).map((one) => atob(one.data as string))).toEqual([
      expect.stringContaining("cannot be shown to you now: a.jpg"),
    ]);
  });
});

describe("a conversation", () => {
  it("refuses a user's file when its files are at their limit, until it is deleted", () => {
    const state = empty();
    state.fileBytes = { total: 1024 * MIB - 40_000, since: 0 };
    assertBytesFit(state, files(30_000));
    add(state, message("1", "", [photo]));

    expect(() => assertBytesFit(state, files(30_000))).toThrow("1024 MiB of files");
    assertBytesFit(state, { text: 100, files: 0 });
    add(state, { type: "deleted", id: "2" });
    assertBytesFit(state, files(30_000));
  });

  it("keeps and counts a tool's file beyond that limit", () => {
    const state = { ...empty(), fileBytes: { total: 1024 * MIB, since: 0 } };
    const call = { id: "1", name: "camera", input: {} };

    const entry = add(state, { type: "tool-result", turn: "t", call, output: photo, ms: 0 });

    expect(filesIn(entry).map(attachmentBytes)).toEqual([30_000]);
    expect(state.fileBytes.total).toBe(1024 * MIB + 30_000);
  });

  it("lets one message of any allowed size wait, and counts its text", () => {
    const state = empty();
    assertBytesFit(state, files(32 * MIB));
    add(state, message("1", "x".repeat(10 * MIB)));

    assertBytesFit(state, files(6 * MIB));
    expect(() => assertBytesFit(state, files(6 * MIB + 1))).toThrow("At most 16 MiB");
  });
});

it("a message is measured alike with bytes, base64 and data URLs, and malformed parts count as 0", () => {
  const attachments = [
    { data: Buffer.from(data, "base64") },
    { data },
    { url: `data:image/jpeg;base64,${data}` },
    { data: null },
    null,
  ] as never;

  expect(sizeOfMessage({ text: "ä", attachments })).toEqual({ text: 2, files: 90_000 });
});
