/** The keywords of JSON Schema that forms understand. The server checks the others. */
export interface Schema {
  readonly $ref?: string;
  readonly type?: string | readonly string[];
  readonly title?: string;
  readonly description?: string;
  readonly default?: unknown;
  readonly examples?: readonly unknown[];
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly Schema[];
  readonly oneOf?: readonly Schema[];
  readonly allOf?: unknown;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly items?: Schema;
  readonly prefixItems?: unknown;
  readonly minItems?: number;
  readonly maxItems?: number;
  readonly minimum?: number;
  readonly maximum?: number;
  readonly minLength?: number;
  readonly maxLength?: number;
  readonly format?: string;
  readonly pattern?: string;
}

/** A schema, with the control that edits its values. `json` is the fallback control. */
export interface Shape extends Schema {
  readonly control: "choice" | "text" | "number" | "object" | "list" | "union" | "json";
  readonly choices: readonly unknown[];
  readonly variants: readonly Shape[];
  readonly part: (schema: Schema | undefined) => Shape;
}

/** Maximum nesting depth of a form. A deeper form is unreadable, and a recursive schema would never end. */
const DEEPEST = 6;

export const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

export const memberOf = (value: unknown, name: string): unknown =>
  isRecord(value) && Object.hasOwn(value, name) ? value[name] : undefined;

export const same = (a: unknown, b: unknown): boolean => JSON.stringify(a) === JSON.stringify(b);

export function shapeOf(given: unknown, root = given, depth = 0): Shape {
  const own: Schema = isRecord(given) && depth <= DEEPEST ? given : {};
  const named = own.$ref?.startsWith("#") && own.$ref.split("/").slice(1).reduce(memberOf, root);
  const schema: Schema = isRecord(named) ? { ...named, ...own } : own;
  const { type } = schema;
  const part: Shape["part"] = (inner) => shapeOf(inner, root, depth + 1);
  const only = (one: string): Schema => ({ ...schema, type: one });
  const types = typeof type === "object" ? type.map(only) : [];
  const variants = (schema.anyOf ?? schema.oneOf ?? types).map(part);
  const choices = choicesOf(schema, variants);
  const control = choices.length > 0 ? "choice" : controlOf(schema, variants);
  return { ...schema, control, choices, variants, part };
}

function choicesOf(schema: Schema, variants: readonly Shape[]): readonly unknown[] {
  if ("const" in schema) return [schema.const];
  if (schema.enum) return schema.enum;
  if (schema.type === "boolean") return [true, false];
  if (schema.type === "null") return [null];
  return variants.every(({ control }) => control === "choice")
    ? variants.flatMap(({ choices }) => choices)
    : [];
}

function controlOf(schema: Schema, variants: readonly Shape[]): Shape["control"] {
  if (schema.allOf || schema.prefixItems) return "json";
  if (schema.properties && typeof schema.type !== "object") return "object";
  if (variants.length > 0) return "union";
  if (schema.type === "string") return "text";
  if (schema.type === "number" || schema.type === "integer") return "number";
  return schema.type === "array" && isRecord(schema.items) ? "list" : "json";
}

/** The initial value of a form. It makes no choice for the person, so an approval starts neither given nor refused. */
export function blankOf(shape: Shape): unknown {
  if (shape.default !== undefined) return shape.default;
  switch (shape.control) {
    case "choice":
      return shape.choices.length === 1 ? shape.choices[0] : undefined;
    case "text":
      return "";
    case "union":
      return blankOf(shape.variants[0]!);
    case "list":
      return Array.from({ length: Math.min(shape.minItems ?? 0, 3) }, () =>
        blankOf(shape.part(shape.items)),
      );
    case "object":
      return Object.fromEntries(
        Object.entries(shape.properties!).map(([name, inner]) => [
          name,
          shape.required?.includes(name) ? blankOf(shape.part(inner)) : inner.default,
        ]),
      );
    default:
      return shape.type === "object" ? {} : undefined;
  }
}

/** Whether the controls would show all of a value. A form sends nothing that it does not show. */
export function shows(shape: Shape, value: unknown): boolean {
  if (value === undefined) return true;
  switch (shape.control) {
    case "choice":
      return shape.choices.some((choice) => same(choice, value));
    case "text":
      return typeof value === "string";
    case "number":
      return typeof value === "number";
    case "union":
      return shape.variants.some((variant) => shows(variant, value));
    case "list":
      return Array.isArray(value) && value.every((item) => shows(shape.part(shape.items), item));
    case "object":
      return (
        isRecord(value) &&
        Object.entries(value).every(
          ([name, item]) =>
            Object.hasOwn(shape.properties!, name) &&
            shows(shape.part(shape.properties![name]), item),
        )
      );
    default:
      return true;
  }
}
