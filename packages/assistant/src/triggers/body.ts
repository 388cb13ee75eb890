import { decodeText } from "@plexus/core";

const FORM = /^(application\/x-www-form-urlencoded|multipart\/form-data)/i;
const MULTIPART = /^multipart\//i;

/** Parses JSON or a form, and rejects for anything else. The content type is not signed, so JSON is tried first whatever the type. */
export async function parseBody(
  raw: Buffer,
  headers: Headers,
  parse: (json: string) => unknown = JSON.parse,
): Promise<unknown> {
  const type = headers.get("content-type") ?? "";
  // Only a multipart form may hold bytes that are not text.
  const text = MULTIPART.test(type) ? undefined : decodeText(raw, "The body");
  try {
    return parse(text ?? decodeText(raw, "The body"));
  } catch (error) {
    if (!FORM.test(type)) throw error;
  }
  const form = await new Response(new Uint8Array(raw), {
    headers: { "content-type": type },
  }).formData();
  const fields = [...Map.groupBy(form, ([name]) => name)].map(([name, entries]) => {
    const values = entries.map(([, value]) => value);
    return [name, values.length === 1 ? values[0] : values] as const;
  });
  const [name, value] = fields[0] ?? [];
  // GitHub sends JSON as a form with the single field `payload`.
  const wraps = fields.length === 1 && name === "payload" && typeof value === "string";
  return wraps && value.startsWith("{") ? parse(value) : Object.fromEntries(fields);
}
