import { MeshError, tryParseJson } from "@plexus/core";
import { z } from "zod";

export const MAX_TITLE_LENGTH = 200;
const MAX_COMMENT_LENGTH = 2_000;
const MAX_METADATA_BYTES = 4 * 1024;

/** The application's own data about a conversation. */
export type ConversationMetadata = Readonly<Record<string, unknown>>;

/** Makes one line of a title. Lists and terminals show titles, so it drops control characters. */
export function titleLine(text: string): string {
  return text
    .replaceAll(/[\s\p{Cc}]+/gu, " ")
    .trim()
    .toWellFormed();
}

const TITLE = `A title is a text of 1 to ${MAX_TITLE_LENGTH} characters.`;
const title = z
  .string(TITLE)
  .transform(titleLine)
  .refine(({ length }) => length > 0 && length <= MAX_TITLE_LENGTH, TITLE);

const TURN = "turn is the id of a turn, which is also the id of the assistant's message.";
const COMMENT = `A comment is a text of at most ${MAX_COMMENT_LENGTH} characters.`;
const METADATA = "Metadata is an object of JSON values.";
const jsonObject = z.record(z.string(), z.json());

/** The inputs of the commands about a conversation's details. Clients check them too, so that an oversized one is not sent. */
export const DETAIL_INPUTS = {
  rename: z.strictObject({ title }),
  feedback: z
    .strictObject({
      turn: z.string(TURN).min(1, TURN).max(1_000, TURN),
      rating: z.enum(["up", "down"], 'A rating is "up", "down" or null.').nullable(),
      comment: z.string(COMMENT).max(MAX_COMMENT_LENGTH, COMMENT).optional(),
    })
    .refine(({ rating, comment }) => rating !== null || !comment, "A comment needs a rating."),
  setMetadata: z.object({
    json: z
      .string()
      .refine((json) => Buffer.byteLength(json) <= MAX_METADATA_BYTES, {
        error: `Metadata has at most ${MAX_METADATA_BYTES} bytes as JSON.`,
        abort: true,
      })
      .refine(isJsonObject, METADATA),
  }),
};

/** Parses an input. Throws `INVALID_INPUT` with the message of the first validation issue. */
export function checkDetail<T>(schema: z.ZodType<T>, input: unknown): T {
  const parsed = schema.safeParse(input);
  if (parsed.success) return parsed.data;
  throw new MeshError("INVALID_INPUT", parsed.error.issues[0]!.message.slice(0, 200));
}

/** Encodes metadata. Throws `INVALID_INPUT` for a value that JSON would change, such as a `Date`, and for one that is too large. */
export function metadataInput(metadata: ConversationMetadata): { json: string } {
  let json: string;
  try {
    json = JSON.stringify(metadata) ?? "";
  } catch (cause) {
    throw new MeshError("INVALID_INPUT", METADATA, { cause });
  }
  const input = checkDetail(DETAIL_INPUTS.setMetadata, { json });
  const defined = Object.entries(metadata).filter(([, value]) => value !== undefined);
  const isPlain = z.record(z.string(), z.unknown()).safeParse(metadata).success;
  if (isPlain && jsonObject.safeParse(Object.fromEntries(defined)).success) return input;
  throw new MeshError("INVALID_INPUT", METADATA);
}

function isJsonObject(json: string): boolean {
  return json.startsWith("{") && tryParseJson(json) !== undefined;
}
