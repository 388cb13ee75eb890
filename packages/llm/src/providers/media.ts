import type { LanguageModelV4, LanguageModelV4FilePart } from "@ai-sdk/provider";
import {
  describeAttachment,
  sniffedType,
  textProblem,
  withAttachmentLines,
  type Attachment,
} from "@plexus/core";
import { attachmentsOf, countAttached } from "../base/attachments.ts";
import { Failure } from "../base/failure.ts";
import type { Message, ModelRequest, ToolResult } from "../base/model.ts";
import type { ProviderFamily } from "./families/family.ts";
import {
  fileLimits,
  isLargerThan,
  limitIn,
  withinLimits,
  type Displaced,
  type FileLimit,
} from "./files/file-limits.ts";

/** The media types that a model takes. */
export interface MediaRules {
  /** Media types accepted as bytes in a user's message. */
  readonly takes: RegExp;
  /** Media types accepted as a URL, which the provider fetches. */
  readonly byUrl: RegExp;
  /** Media types accepted inside a tool result. Other files follow the results in a user message. */
  readonly inResults: RegExp;
  /** Omit file names: Bedrock rejects most names, and two documents with the same name. */
  readonly nameless?: true;
  /** A document needs a text beside it (https://docs.aws.amazon.com/bedrock/latest/APIReference/API_runtime_Message.html). */
  readonly needsText?: true;
  /**
   * At Bedrock, Claude sees the pages of a PDF only with citations, and otherwise reads the extracted text ("Amazon Bedrock PDF support",
   * https://platform.claude.com/docs/en/build-with-claude/pdf-support).
   */
  readonly cites?: boolean;
  readonly limits: readonly FileLimit[];
  /** Files from tool results that the model has just rejected. */
  readonly refused?: readonly Attachment[];
}

const anyOf = (...types: string[]): RegExp => new RegExp(`^(?:${types.join("|")})$`);
const NONE = anyOf();
const ALL = anyOf(".+");
const IMAGE = "image/(?:png|jpeg|gif|webp|\\*)";
const PDF = "application/pdf";
const [IMAGES, SEEN] = [anyOf(IMAGE), anyOf(IMAGE, PDF)];
const STILLS = anyOf("image/(?:png|jpeg|webp|\\*)");
// Google's lists of audio and video types differ between its two APIs, and have names such as video/mov, so Google decides on those
// (https://ai.google.dev/gemini-api/docs/audio, …/video-understanding).
const GEMINI = anyOf("image/(?:png|jpeg|webp|hei[cf]|\\*)", PDF, "audio/.+", "video/.+");
// `input_audio` has the formats "wav" and "mp3" (ChatCompletionContentPartInputAudio in https://github.com/openai/openai-node).
const CHAT = anyOf(IMAGE, PDF, "audio/(?:wav|mpeg)");

/**
 * The media that a model accepts, based on the format of its AI SDK provider. Whether the particular model supports images or audio is
 * learned from its errors: see {@link mediaAfter}.
 */
export function mediaRules(
  { provider, modelId }: Pick<LanguageModelV4, "provider" | "modelId">,
  { name }: Pick<ProviderFamily, "name">,
): MediaRules {
  return { ...formatRules(provider, modelId, name), limits: fileLimits(provider, modelId, name) };
}

function formatRules(provider: string, modelId: string, name: string): Omit<MediaRules, "limits"> {
  // https://platform.claude.com/docs/en/build-with-claude/vision, and for links …/claude-on-vertex-ai ("Features not supported")
  if (/anthropic/i.test(provider)) {
    return { takes: SEEN, byUrl: /vertex|bedrock/i.test(provider) ? NONE : SEEN, inResults: SEEN };
  }
  if (/bedrock/i.test(provider)) {
    const inResults = /claude|nova/i.test(modelId) ? IMAGES : NONE;
    // The ARN of an application's profile does not name its model.
    const cites = /claude-(?!3-(?![57])|v\d|instant)|application-inference-profile/.test(modelId);
    return { takes: SEEN, byUrl: NONE, inResults, nameless: true, needsText: true, cites };
  }
  // "Supported image formats" (https://ai.google.dev/gemini-api/docs/image-understanding)
  if (/google|vertex/i.test(provider)) {
    // "Multimodal function responses" (https://ai.google.dev/gemini-api/docs/function-calling#multimodal)
    const inResults = /gemini-[3-9]/.test(modelId) ? anyOf("image/(?:png|jpeg|webp)", PDF) : NONE;
    return { takes: GEMINI, byUrl: anyOf("[^*]+"), inResults };
  }
  // "Image input requirements" (https://developers.openai.com/api/docs/guides/images-vision)
  if (provider.endsWith(".responses")) return { takes: SEEN, byUrl: SEEN, inResults: SEEN };
  // https://api-docs.deepseek.com/guides/vision
  if (name === "deepseek") return { takes: IMAGES, byUrl: IMAGES, inResults: NONE };
  // https://docs.x.ai/developers/model-capabilities/images/understanding names PNG and JPEG, and image.proto of
  // https://github.com/xai-org/xai-proto adds WebP. xAI takes PDFs only in its Responses API.
  if (name === "xai") return { takes: STILLS, byUrl: STILLS, inResults: NONE };
  // Send no URLs to a self-hosted server, which would fetch any address in its private network that a caller names.
  const byUrl = name === "ollama" || name === "vllm" ? NONE : IMAGES;
  return { takes: CHAT, byUrl, inResults: NONE };
}

/**
 * Moves each file of a request to where the model accepts it. An unsupported file from a tool becomes a note. An unsupported file from the
 * user throws the failure `unsupported`, because an answer without it would be wrong. Old files beyond the limits become notes too.
 */
export function withMedia<R extends ModelRequest>(request: R, rules: MediaRules): R {
  if (countAttached(request.messages) === 0) return request;
  const messages: Message[] = [];
  let following: { readonly of: ToolResult; readonly file: Attachment }[] = [];
  for (const [at, message] of limited(request, rules).messages.entries()) {
    if (message.role !== "tool") {
      messages.push(ofUser(message, rules));
      continue;
    }
    const results = message.results.map((result) => {
      const { shown, later } = ofResult(result, rules);
      following.push(...later.map((file) => ({ of: result, file })));
      return shown;
    });
    messages.push({ ...message, results });
    // No other message may come between the tool results of one step.
    if (following.length === 0 || request.messages[at + 1]?.role === "tool") continue;
    const lines = following.map(({ of, file }) => `- from ${of.name}: ${describeAttachment(file)}`);
    messages.push({
      role: "user",
      text: ["These files are part of the tool results above, not from the user:", ...lines].join(
        "\n",
      ),
      attachments: following.map(({ file }) => named(file, rules)),
    });
    following = [];
  }
  return { ...request, messages };
}

/** Describes the files in tool results that the model cannot accept, and for which {@link withMedia} sends a placeholder text. */
export function unshownFiles({ messages }: ModelRequest, rules: MediaRules): string[] {
  if (countAttached(messages) === 0) return [];
  const files = messages.flatMap((one) => (one.role === "tool" ? attachmentsOf(one) : []));
  return files.filter((one) => !isShown(rules, one)).map(describeAttachment);
}

/** Names the old files that {@link withMedia} leaves out for the limits of a request. */
export function displacedFiles(request: ModelRequest, rules: MediaRules): string[] {
  if (countAttached(request.messages) === 0) return [];
  return limited(request, rules).displaced.map(({ name, mediaType }) => name ?? mediaType);
}

function limited({ messages }: ModelRequest, rules: MediaRules) {
  return withinLimits(messages, rules.limits, (file) => isShown(rules, file));
}

function isShown(rules: MediaRules, file: Displaced): boolean {
  return takes(rules, file) && !file.displaced && !rules.refused?.includes(file);
}

function noteFor(file: Displaced): string {
  const cause = file.displaced ? "newer files have taken its room" : "you cannot take this file";
  return `[Not shown, as ${cause}: ${describeAttachment(file)}]`;
}

function ofUser(message: Message, rules: MediaRules): Message {
  if (message.role !== "user" || message.attachments === undefined) return message;
  const alien = message.attachments.find((one) => !takes(rules, one));
  if (alien !== undefined) {
    // A text in UTF-16 counts as binary if its type does not say that it is text.
    const mayBeText = alien.mediaType.startsWith("application/") && alien.mediaType !== PDF;
    const hint = textProblem(alien) ?? (mayBeText ? "If it is a text, save it as UTF-8." : "");
    throw new Failure(
      "unsupported",
      `it does not take this attachment: ${describeAttachment(alien)}. ${hint}`.trim(),
      { mediaType: alien.mediaType },
    );
  }
  const shown = message.attachments.filter((one: Displaced) => !one.displaced);
  const notes = message.attachments.filter((one: Displaced) => one.displaced).map(noteFor);
  let text = [message.text, ...notes].filter(Boolean).join("\n");
  if (rules.needsText && text.trim() === "" && shown.some(({ mediaType }) => mediaType === PDF)) {
    text = withAttachmentLines("", shown);
  }
  return { ...message, text, attachments: shown.map((one) => named(one, rules)) };
}

function ofResult(
  result: ToolResult,
  rules: MediaRules,
): { shown: ToolResult; later: Attachment[] } {
  const { attachments: all = [], output, failed } = result;
  if (all.length === 0) return { shown: result, later: [] };
  const taken = all.filter((one) => isShown(rules, one));
  // The SDK's Vertex provider would fetch a URL inside a tool result.
  const inside = taken.filter((one) => !failed && !one.url && rules.inResults.test(one.mediaType));
  const notes = all.filter((one) => !taken.includes(one)).map(noteFor);
  const text = typeof output === "string" ? output : JSON.stringify(output ?? null);
  const attachments = inside.map((one) => named(one, rules));
  const said = [text, ...notes].filter(Boolean).join("\n") || "The result is attached.";
  return {
    shown: { ...result, output: said, attachments },
    later: taken.filter((one) => !inside.includes(one)),
  };
}

function takes(rules: MediaRules, { mediaType, url }: Attachment): boolean {
  return rules.takes.test(mediaType) && (url === undefined || rules.byUrl.test(mediaType));
}

type SentFile = Attachment & { readonly cited?: true };

function named(file: Attachment, { nameless, cites }: MediaRules): SentFile {
  const { name: _, ...rest } = file;
  const sent = nameless ? rest : file;
  return cites && file.mediaType === PDF ? { ...sent, cited: true } : sent;
}

/** Converts a text and its files to the AI SDK's content parts. */
export function toContent(
  text: string,
  attachments?: readonly SentFile[],
): ({ type: "text"; text: string } | LanguageModelV4FilePart)[] {
  if (attachments === undefined) return [{ type: "text", text }];
  const files = attachments.map(
    ({ mediaType, name, detail, data, url, cited }): LanguageModelV4FilePart => ({
      type: "file",
      mediaType,
      data: data === undefined ? { type: "url", url: new URL(url) } : { type: "data", data },
      ...(name !== undefined && { filename: name }),
      ...(detail !== undefined && {
        providerOptions: {
          openai: { imageDetail: detail },
          // The OpenAI-compatible provider has no `detail` option, but lets these fields override its own.
          openaiCompatible: {
            image_url: { url: url ?? `data:${mediaType};base64,${String(data)}`, detail },
          },
        },
      }),
      ...(cited && { providerOptions: { bedrock: { citations: { enabled: true } } } }),
    }),
  );
  // Anthropic refuses a blank text.
  return files.length > 0 && text.trim() === "" ? files : [{ type: "text", text }, ...files];
}

/** The largest image that Anthropic and Bedrock accept, in characters of base64. */
const LARGE = 5_000_000;
/** The longest image side that Anthropic and Bedrock accept, in pixels. */
const LARGE_SIDE = 8_000;
/** Maps the words in providers' errors to media types. */
const KINDS: readonly (readonly [words: RegExp, types: string])[] = [
  [/image|vision/i, "image/.+"],
  [/audio/i, "audio/.+"],
  [/video/i, "video/.+"],
  [/\bpdf|document|\bfiles?\b|file_data|input_file/i, PDF],
];
const ANY_KIND =
  /multi-?modal|modalit|content.{0,20}(?:must be a string|type)|invalid message format/i;
const CANNOT =
  /(?:not|n't) support|unsupported|only supported|unknown variant|no endpoints|not enabled|not a multi|must be|expected|invalid (?:value|message format|content type)|missing data required/i;

/**
 * Returns the media rules for a retry after a provider's error about the request's files. If the error states a limit, the oldest files are
 * dropped. Otherwise tools' files of the named kind become notes. If there are none and the model cannot take the user's file, throws
 * `unsupported`. Other failures are rethrown. Nothing is remembered, because the next caller's file may be fine.
 */
export function mediaAfter(
  rules: MediaRules,
  failure: Failure,
  words: string,
  request: ModelRequest,
): MediaRules {
  const { messages } = request;
  if (refusesCitations(rules, words, request)) return { ...rules, cites: false };
  const limit = /^(?:request|unsupported|tooLong)$/.test(failure.kind) ? limitIn(words) : undefined;
  if (limit) {
    const stricter = { ...rules, limits: [...rules.limits, limit] };
    if (displacedFiles(request, stricter).length > displacedFiles(request, rules).length)
      return stricter;
    const last = messages.at(-1);
    // Another model of the group may take all the files of the user's new message.
    if (last?.role === "user" && attachmentsOf(last).some((one) => limit.weigh(one) > 0)) {
      throw new Failure("unsupported", failure.message, {
        status: failure.status,
        cause: failure.cause,
      });
    }
  }
  // llama-server answers 500 if it lacks its projector. `tooLong` is left out, because a tool loop shortens the prompt by itself.
  const cannot = CANNOT.test(words);
  const kinds = ["request", "unsupported", ...(cannot ? ["server", "missing"] : [])];
  if (!kinds.includes(failure.kind)) throw failure;
  const told = KINDS.filter(([pattern]) => pattern.test(words)).map(([, types]) => types);
  const sentBy = (role: Message["role"], types: RegExp): Attachment[] =>
    messages
      .flatMap((one) => (one.role === role ? attachmentsOf(one) : []))
      .filter((one) => takes(rules, one) && types.test(one.mediaType))
      .filter((one) => role !== "tool" || !rules.refused?.includes(one));
  // An error such as "Expected text or image_url" names the kinds that the model accepts, not the kind that was refused.
  const vague = ANY_KIND.test(words) || (cannot && told.length > 0);
  for (const types of [anyOf(...told), vague ? ALL : NONE]) {
    const ofTools = sentBy("tool", types);
    if (ofTools.length > 0) {
      const suspects = ofTools.filter(isSuspect);
      const refused = [...(rules.refused ?? []), ...(suspects.length > 0 ? suspects : ofTools)];
      return { ...rules, refused };
    }
    if (sentBy("user", types).length === 0) continue;
    const { status, cause } = failure;
    throw cannot ? new Failure("unsupported", failure.message, { status, cause }) : failure;
  }
  throw failure;
}

/** Whether the error text `words` rejects the citations that the request asked for. */
export function refusesCitations(rules: MediaRules, words: string, request: ModelRequest): boolean {
  if (!rules.cites || !/citation/i.test(words)) return false;
  return request.messages.flatMap(attachmentsOf).some(({ mediaType }) => mediaType === PDF);
}

/** Errors do not name the faulty file, so large files and files of no recognizable type are dropped first. The rest may be fine. */
function isSuspect(file: Attachment): boolean {
  const { data } = file;
  if (typeof data !== "string" || data.length > LARGE) return true;
  return sniffedType(data) === undefined || isLargerThan(LARGE_SIDE, file);
}
