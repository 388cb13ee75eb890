import type { LanguageModelV4StreamPart } from "@ai-sdk/provider";
import { expect, test } from "vitest";
import { PartReader } from "../events/part-reader.ts";
import { fromV2, fromV3 } from "./older-specifications.ts";

const file = { type: "file", mediaType: "audio/wav", data: new Uint8Array([1, 2, 3]) };
const emptyText = ["text-start", "text-end"].map((type) => ({ type, id: "t" }));
const model = {
  doGenerate: async () => ({ content: [file], usage: {} }),
  doStream: async () => ({ stream: ReadableStream.from([...emptyText, file]) }),
};

test.each([fromV2, fromV3])(
  "an older model's file is a part, and its empty text is none (%o)",
  async (adapt) => {
    const [adapted, wanted] = [adapt(model as never), { reasoning: false }];
    const parts = [{ type: "file", mediaType: "audio/wav", url: "data:audio/wav;base64,AQID" }];
    const { content } = await adapted.doGenerate({ prompt: [] });
    expect(PartReader.of(content, wanted).parts([])).toEqual(parts);
    const reader = new PartReader(wanted);
    const streamed = await Array.fromAsync<LanguageModelV4StreamPart>(
      (await adapted.doStream({ prompt: [] })).stream,
    );
    expect(streamed.flatMap((part) => reader.read(part))).toEqual(parts);
    expect(reader.parts([])).toEqual(parts);
  },
);
