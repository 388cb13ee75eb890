import { isObject, jsonDigest, toJson, type LoopTool, type QuestionEntry } from "@plexus/core";

/* A deploy can change a tool while its call waits for approval. These functions ensure that the tool runs with the approved input. */

type Schema = Readonly<Record<string, unknown>>;

/** Bounds the walk through a schema whose references form a cycle. */
const MAX_DEPTH = 100;

/** An input without the fields that the tool's schema does not declare. */
export function declaredInput({ schema }: Pick<LoopTool, "schema">, input: unknown): unknown {
  return declaredPart(schema, input, schema);
}

/** The input that a person is shown, and the digests by which a later host can tell whether the tool still reads it in that way. */
export function forApproval(
  tool: LoopTool,
  given: unknown,
): { readonly input: unknown; readonly reading: NonNullable<QuestionEntry["reading"]> } {
  // The tool would ignore a field that its schema lacks, so the person must not rely on one.
  const declared = declaredInput(tool, given);
  const input = "value" in tool.check(declared) ? declared : given;
  return { input, reading: readingOf(tool, input) };
}

/** The digests of a tool's schema and of the input as that schema parses it. */
export function readingOf(tool: LoopTool, input: unknown): NonNullable<QuestionEntry["reading"]> {
  return { schema: digestOf(tool.schema), value: valueOf(tool, input) };
}

/** Returns why an approved call must not run with the current tool. Undefined if it may run, or if the tool itself rejects the input. */
export function changeSince(
  { call, reading }: Pick<QuestionEntry, "call" | "reading">,
  tool: LoopTool,
): string | undefined {
  if (reading?.schema === digestOf(tool.schema) || !("value" in tool.check(call.input))) {
    return undefined;
  }
  const declared = declaredInput(tool, call.input);
  const losesFields = digestOf(declared) !== digestOf(call.input);
  // Approval requests stored by an earlier release have no digests, so a changed reading of the input cannot be detected for them.
  const readsOtherwise = reading !== undefined && reading.value !== valueOf(tool, call.input);
  if (!losesFields && !readsOtherwise) return undefined;
  return "This call has not run: the tool would now get another input than the one that was approved. Call it again to ask for a new approval.";
}

function valueOf(tool: LoopTool, input: unknown): string {
  const checked = tool.check(input);
  try {
    return digestOf("value" in checked ? checked.value : undefined);
  } catch {
    return digestOf(tool.schema); // a transform has made a value without a JSON form, so only the same schema counts as equal
  }
}

function digestOf(value: unknown): string {
  return jsonDigest(toJson([value])).slice(0, 32);
}

/** Removes the fields that a JSON Schema does not declare. An object that declares no field is free-form, unless it is the root. */
function declaredPart(schema: unknown, value: unknown, root: Schema, depth = 0): unknown {
  if (!isObject(schema) || typeof value !== "object" || value === null) return value;
  if (depth > MAX_DEPTH) return value;
  const within = (inner: unknown, part: unknown) => declaredPart(inner, part, root, depth + 1);
  const { $ref, anyOf, oneOf, items, prefixItems, properties, additionalProperties } = schema;
  if (typeof $ref === "string") return within(resolve($ref, root), value);
  const branches = anyOf ?? oneOf;
  if (Array.isArray(branches)) {
    const kind = Array.isArray(value) ? "array" : "object";
    const parts = branches
      .filter((one: Schema | null) => [one?.["type"] ?? kind].flat().includes(kind))
      .map((one) => within(one, value));
    return parts.toSorted((a, b) => lengthOf(b) - lengthOf(a))[0] ?? value;
  }
  if (Array.isArray(value)) {
    const first: unknown[] = Array.isArray(prefixItems) ? prefixItems : [];
    return value.map((item, i) => within(first[i] ?? items, item));
  }
  const named = isObject(properties) ? properties : undefined;
  const isClosed =
    named !== undefined &&
    (schema === root || Object.keys(named).length > 0) &&
    !additionalProperties &&
    !["patternProperties", "allOf"].some((keyword) => keyword in schema);
  const fields = Object.entries(value).flatMap(([key, item]) => {
    if (named && Object.hasOwn(named, key)) return [[key, within(named[key], item)]];
    return isClosed && item !== null ? [] : [[key, within(additionalProperties, item)]];
  });
  return Object.fromEntries(fields);
}

function resolve(reference: string, root: Schema): unknown {
  const path = reference.split("/").slice(1);
  return path.reduce<unknown>((found, name) => (isObject(found) ? found[name] : undefined), root);
}

function lengthOf(value: unknown): number {
  return JSON.stringify(value).length;
}
