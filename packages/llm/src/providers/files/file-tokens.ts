import {
  attachmentBytes,
  attachmentTokens,
  extentOf,
  summingMessages,
  type Attachment,
} from "@plexus/core";
import { attachmentsOf, countAttached } from "../../base/attachments.ts";
import type { Message, ModelRequest } from "../../base/model.ts";

interface Size {
  readonly width: number;
  readonly height: number;
}

/** The most tokens that a model counts for an image. An undefined size or detail means the most expensive case. */
type PictureRule = (size: Size | undefined, detail: string | undefined) => number;

const cover = ({ width, height }: Size, side: number): number =>
  Math.ceil(width / side) * Math.ceil(height / side);

/** The number of squares of `side` pixels that cover an image. The provider scales down an image that needs more than `most`. */
const squares = (size: Size | undefined, side: number, most: number): number =>
  size ? Math.min(cover(size, side), most) : most;

/** A rule for models that count patches of 32 pixels. `most` is the maximum number of patches for each `detail`. */
function patches(factor: number, most: Readonly<Record<string, number>>): PictureRule {
  const limits = new Map(Object.entries(most));
  const highest = Math.max(...limits.values());
  return (size, detail = "") =>
    Math.ceil(factor * squares(size, 32, limits.get(detail) ?? highest));
}

/** Builds the token rule for tiled images: an image is scaled to fit 2,048 by 768 pixels, which makes at most 8 tiles of 512. */
function tiles(base: number, tile: number): PictureRule {
  return (size = { width: 2_048, height: 768 }, detail) => {
    if (detail === "low") return base;
    const { width, height } = size;
    const scale = Math.min(1, 2_048 / Math.max(width, height), 768 / Math.min(width, height));
    return base + tile * cover({ width: width * scale, height: height * scale }, 512);
  };
}

/** Gemini counts tiles of 256 to 768 pixels. Google's page on media resolution says about 2,048 tokens, so that is the minimum. */
const geminiTiles: PictureRule = (size = { width: 8_192, height: 8_192 }) => {
  const side = Math.floor(Math.min(size.width, size.height) / 1.5);
  return Math.max(2_048, 258 * cover(size, Math.min(768, Math.max(256, side))));
};

const GPT_5_4 = { low: 6_144, high: 2_500, auto: 2_500, original: 10_000 };
const GPT_4O_MINI = tiles(2_833, 5_667);
const GPT_5_4_NANO = patches(2.46, GPT_5_4);

/** Image token rules by model name. The first match applies. */
const RULES: readonly (readonly [RegExp, PictureRule])[] = [
  // "Calculating costs" (https://developers.openai.com/api/docs/guides/images-vision). Where editions of the page differ, the higher figure counts.
  [/gpt-4o-mini/, GPT_4O_MINI],
  [/gpt-(?:4\.1|5)-nano/, patches(2.46, { auto: 1_536 })],
  [/gpt-(?:4\.1|5)-mini|codex-mini/, patches(1.62, { auto: 6_144 })],
  [/(?:^|[/:.])o4-mini/, patches(1.72, { auto: 1_536 })],
  [/gpt-5\.4-nano/, GPT_5_4_NANO],
  [/gpt-5\.4-mini/, patches(1.62, GPT_5_4)],
  [/gpt-5\.4/, patches(1.2, GPT_5_4)],
  [/gpt-5\.[23]/, patches(1.2, { auto: 6_144 })],
  [/gpt-5\.5/, patches(1.2, { low: 256, high: 2_500, auto: 10_000 })],
  [/gpt-(?:5\.(?:[6-9]|\d\d)|[6-9])/, patches(1.2, { low: 256, high: 2_500, auto: 30_000 })],
  [/gpt-(?:4o|4\.[15]|4-turbo|5(?:\.1)?(?:-|$))|(?:^|[/:.])o[13](?:-|$)/, tiles(85, 170)],
  // "Resolution and token cost" (https://platform.claude.com/docs/en/build-with-claude/vision): the higher limit is for 4.7 and later.
  [/claude-(?:3|[a-z]+-4(?![-.][7-9](?!\d)))/, (size) => squares(size, 28, 1_568)],
  [/claude/, (size) => squares(size, 28, 4_784)],
  // "Token calculation" (https://ai.google.dev/gemini-api/docs/image-understanding)
  [/gemini-[12]/, geminiTiles],
  // "Token counts" (https://ai.google.dev/gemini-api/docs/media-resolution): 2,240 is the highest resolution.
  [/gemini-[3-9]/, () => 2_240],
];

/** Image rules with very high token counts, of models at $0.15 and $0.20 per million. A free or costlier deployment is neither model. */
const CHEAP = { rules: [GPT_4O_MINI, GPT_5_4_NANO], maxPrice: 0.3 };
/** The text of a dense page, beside its picture ("Estimate your costs", https://platform.claude.com/docs/en/build-with-claude/pdf-support). */
const PAGE_TEXT = 3_000;
/** No provider documents the size at which it renders a PDF page. This is A4 at about 200 dpi. */
const PAGE_SIZE = { width: 1_700, height: 2_400 };
/** Pages assumed for a PDF that cannot be counted, such as a link: Claude's limit for a 200,000-token context (same source). */
const UNCOUNTED_PAGES = 100;
/** Estimates the pages of an encrypted PDF: few pages are smaller than `least` bytes, and `usual` is typical. */
const BYTES_PER_PAGE = { least: 2_000, usual: 50_000 };

/**
 * Returns a function that computes an upper bound on the tokens that a model counts for a request's files.
 * @param price US dollars per million input tokens, if known
 */
export function fileTokens(
  model: string,
  price: number | undefined,
): (request: ModelRequest) => number {
  const picture = RULES.find(([name]) => name.test(model.toLowerCase()))?.[1] ?? dearest(price);
  const page = PAGE_TEXT + picture(PAGE_SIZE, "high");
  const ofFile = (file: Attachment, detail: string | undefined): number => {
    const { size, pages } = extentOf(file);
    if (file.mediaType.startsWith("image/")) return picture(size, detail);
    if (file.mediaType === "application/pdf") return page * (pages ?? mostPages(file));
    return attachmentTokens(file).most!;
  };
  const summing = (detailOf: (file: Attachment, message: Message) => string | undefined) =>
    summingMessages((message: Message) =>
      attachmentsOf(message).reduce((sum, file) => sum + ofFile(file, detailOf(file, message)), 0),
    );
  // Not every format passes on the `detail` of a tool's image, and the messages of a relayed call have no `detail`.
  const own = summing(({ detail }, { role }) => (role === "user" ? (detail ?? "auto") : undefined));
  const relayed = summing(() => undefined);
  return ({ messages, relay }) =>
    countAttached(messages) === 0 ? 0 : (relay ? relayed : own)(messages);
}

/** The most expensive plausible rule, for an unknown name: an alias or an Azure deployment may stand for any model. */
function dearest(price: number | undefined): PictureRule {
  const mayBeCheap = price === undefined || (price > 0 && price <= CHEAP.maxPrice);
  const rules = RULES.map(([, rule]) => rule).filter(
    (rule) => mayBeCheap || !CHEAP.rules.includes(rule),
  );
  return (size) => Math.max(...rules.map((rule) => rule(size, undefined)));
}

function mostPages(file: Attachment): number {
  if (file.url !== undefined) return UNCOUNTED_PAGES;
  const bytes = attachmentBytes(file);
  const short = Math.min(UNCOUNTED_PAGES, bytes / BYTES_PER_PAGE.least);
  return Math.ceil(Math.max(short, bytes / BYTES_PER_PAGE.usual));
}
