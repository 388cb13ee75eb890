const FORM = /^(application\/x-www-form-urlencoded|multipart\/form-data)/i;

/** The bytes of a request. Undefined: there are more than `maxBytes`, and the rest is not read. */
export async function readRaw(request: Request, maxBytes: number): Promise<Buffer | undefined> {
  if (Number(request.headers.get("content-length")) > maxBytes) return undefined;
  const chunks: Uint8Array[] = [];
  let size = 0;
  // Canceling the stream would make some servers close the connection before they answer.
  for await (const chunk of request.body?.values({ preventCancel: true }) ?? []) {
    size += chunk.length;
    if (size > maxBytes) return undefined;
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/** JSON, or the fields of a form. Rejects if it is neither. The content type is not signed, so JSON is JSON whatever that says. */
export async function parseBody(raw: Buffer, headers: Headers): Promise<unknown> {
  const type = headers.get("content-type") ?? "";
  try {
    return JSON.parse(new TextDecoder().decode(raw));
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
  // That is how GitHub sends JSON as a form.
  const wraps = fields.length === 1 && name === "payload" && typeof value === "string";
  return wraps && value.startsWith("{") ? JSON.parse(value) : Object.fromEntries(fields);
}
