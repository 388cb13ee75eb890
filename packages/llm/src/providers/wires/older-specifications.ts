import type {
  LanguageModelV2,
  LanguageModelV2CallOptions,
  LanguageModelV2CallWarning,
  LanguageModelV2FinishReason,
  LanguageModelV2StreamPart,
  LanguageModelV2Usage,
  LanguageModelV4CallOptions,
  LanguageModelV4FilePart,
  LanguageModelV4FinishReason,
  LanguageModelV4GenerateResult,
  LanguageModelV4Message,
  LanguageModelV4StreamPart,
  LanguageModelV4Usage,
  SharedV4Warning,
} from "@ai-sdk/provider";
import { Failure } from "../../base/failure.ts";
import type { OpenModel } from "./open-model.ts";

type Language = Pick<OpenModel, "doGenerate" | "doStream">;
type Part = Exclude<LanguageModelV4Message["content"], string>[number];

/** Adapts a model of AI SDK 6. Among the features that Plexus uses, only files differ. */
export function fromV3(model: Language): Language {
  return {
    async doGenerate(options) {
      const result = await model.doGenerate(older(options, "v3") as LanguageModelV4CallOptions);
      return { ...result, content: result.content.map(withTaggedData) };
    },
    async doStream(options) {
      const result = await model.doStream(older(options, "v3") as LanguageModelV4CallOptions);
      return { ...result, stream: converted(result.stream, withTaggedData) };
    },
  };
}

/** Before AI SDK 7, the `data` of a generated file is its bytes or their base64. */
function withTaggedData<P extends { readonly type: string }>(part: P): P {
  return part.type === "file" && "data" in part
    ? { ...part, data: { type: "data", data: part.data } }
    : part;
}

function converted<P>(stream: ReadableStream<P>, convert: (part: P) => object) {
  return stream.pipeThrough(
    new TransformStream<P, LanguageModelV4StreamPart>({
      transform: (part, next) => next.enqueue(convert(part) as LanguageModelV4StreamPart),
    }),
  );
}

/** Adapts a model of AI SDK 5, in which usage, finish reasons and warnings also have other forms. */
export function fromV2(model: LanguageModelV2): Language {
  const toEnd = (
    end: Parameters<typeof usageOf>[0] & { finishReason: LanguageModelV2FinishReason },
  ) => ({
    finishReason: finishOf(end.finishReason),
    usage: usageOf(end, model.provider),
  });
  const toPart = (part: LanguageModelV2StreamPart): object => {
    if (part.type === "finish") return { ...part, ...toEnd(part) };
    return part.type === "stream-start"
      ? { ...part, warnings: warningsOf(part.warnings) }
      : withTaggedData(part);
  };
  return {
    async doGenerate(options) {
      const result = await model.doGenerate(older(options, "v2") as LanguageModelV2CallOptions);
      const warnings = warningsOf(result.warnings);
      const content = result.content.map(withTaggedData);
      return { ...result, ...toEnd(result), content, warnings } as LanguageModelV4GenerateResult;
    },
    async doStream(options) {
      const result = await model.doStream(older(options, "v2") as LanguageModelV2CallOptions);
      return { ...result, stream: converted(result.stream, toPart) };
    },
  };
}

function older(options: LanguageModelV4CallOptions, version: "v2" | "v3"): unknown {
  const toPart = (part: Part): object => {
    if (part.type === "file") return { ...part, data: dataOf(part) };
    if (part.type !== "tool-result" || part.output.type !== "content") return part;
    const value = part.output.value.map((one) =>
      one.type === "file" ? inResult(one, version) : one,
    );
    return { ...part, output: { type: "content", value } };
  };
  const prompt = options.prompt.map((message) =>
    message.role === "system" ? message : { ...message, content: message.content.map(toPart) },
  );
  return { ...options, prompt };
}

function dataOf({ data }: LanguageModelV4FilePart): Uint8Array | string | URL {
  if (data.type === "data") return data.data;
  if (data.type === "url") return data.url;
  if (data.type === "text") return Buffer.from(data.text);
  throw new Failure("unsupported", "its version of the AI SDK takes no reference to a file.");
}

function inResult(file: LanguageModelV4FilePart, version: "v2" | "v3"): object {
  const [data, { mediaType, filename }] = [dataOf(file), file];
  const kind = mediaType.startsWith("image/") ? "image" : "file";
  if (data instanceof URL) {
    return version === "v3"
      ? { type: `${kind}-url`, url: data.href }
      : { type: "text", text: data.href };
  }
  const base64 = typeof data === "string" ? data : Buffer.from(data).toString("base64");
  return { type: version === "v3" ? `${kind}-data` : "media", data: base64, mediaType, filename };
}

function finishOf(reason: LanguageModelV2FinishReason): LanguageModelV4FinishReason {
  return reason === "unknown"
    ? { unified: "other", raw: undefined }
    : { unified: reason, raw: reason };
}

interface Counted {
  readonly usage: LanguageModelV2Usage;
  readonly providerMetadata?: {
    readonly anthropic?: { readonly cacheCreationInputTokens?: unknown };
    readonly bedrock?: { readonly usage?: unknown };
  };
}

/** In AI SDK 5, Claude's and Bedrock's input count excludes cache reads and writes, and Gemini's output count excludes reasoning. */
function usageOf({ usage, providerMetadata }: Counted, provider: string): LanguageModelV4Usage {
  const { inputTokens: input, outputTokens: output, reasoningTokens: reasoning } = usage;
  const { anthropic, bedrock } = providerMetadata ?? {};
  const written = (bedrock?.usage as { cacheWriteInputTokens?: unknown } | undefined)
    ?.cacheWriteInputTokens;
  const cacheWrite = Number(anthropic?.cacheCreationInputTokens ?? written ?? 0);
  const cacheRead = usage.cachedInputTokens ?? 0;
  const beside = /anthropic|bedrock/i.test(provider) ? cacheRead + cacheWrite : 0;
  const total = input === undefined ? undefined : input + beside;
  const rest = (usage.totalTokens ?? 0) - (total ?? Infinity);
  return {
    inputTokens: { total, noCache: undefined, cacheRead, cacheWrite },
    outputTokens: { total: rest > (output ?? 0) ? rest : output, text: undefined, reasoning },
  };
}

function warningsOf(warnings: readonly LanguageModelV2CallWarning[] = []): SharedV4Warning[] {
  return warnings.flatMap((one) =>
    one.type === "unsupported-setting" && typeof one.setting === "string"
      ? [{ type: "unsupported" as const, feature: one.setting }]
      : [],
  );
}
