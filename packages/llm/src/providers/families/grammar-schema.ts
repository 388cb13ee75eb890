import { isObject } from "@plexus/core";
import { mapValues } from "../../base/fields.ts";
import { MAX_REPEATS, grammarPattern } from "./grammar-pattern.ts";

type Node = Record<string, unknown>;

const BOUNDS = ["minLength", "maxLength", "minItems", "maxItems"];
const CHOICES = ["anyOf", "oneOf", "allOf", "prefixItems"];
/** Keywords that hold schemas, and that a grammar ignores. */
const UNREAD =
  "not if then else contains propertyNames patternProperties dependentSchemas additionalItems unevaluatedItems unevaluatedProperties".split(
    " ",
  );
const DEFINITIONS = ["$defs", "definitions"];
const TELLS_TYPE = ["type", "$ref", "const", "enum", "properties", "items", "pattern", ...CHOICES];
/**
 * The schema for a value of any type, which llama.cpp would otherwise treat as any object. Ollama rejects an answer schema without a type.
 * Tools get only a description: Ollama builds no grammar for them, and providers behind a gateway may reject a list of types.
 */
const ANYTHING = {
  schema: { type: ["string", "number", "boolean", "null", "object", "array"] },
  parameters: { description: "Any JSON value" },
};

/**
 * Rewrites the schemas in a chat completions body so that llama-server, Ollama and similar servers can compile them to a grammar. A schema
 * never becomes stricter: a rule that grammars lack moves into the description, and the answer is checked against the original.
 */
export function grammarBody(body: Node): Node {
  const { tools, response_format: format } = body;
  // llama.cpp keeps the definitions of all tools in one table.
  const taken = new Set<string>();
  const within = (outer: unknown, inner: string, key: keyof typeof ANYTHING): unknown => {
    const holder = isObject(outer) ? outer[inner] : undefined;
    if (!isObject(holder) || !isObject(holder[key])) return outer;
    return {
      ...(outer as Node),
      [inner]: { ...holder, [key]: toGrammar(holder[key], taken, ANYTHING[key]) },
    };
  };
  return {
    ...body,
    ...(Array.isArray(tools) && {
      tools: tools.map((one) => within(one, "function", "parameters")),
    }),
    ...(format !== undefined && { response_format: within(format, "json_schema", "schema") }),
  };
}

/** @param taken the definition names that the request's other schemas already use */
function toGrammar(root: Node, taken: Set<string>, anything: Node): Node {
  let resolvable = true;
  const definitions: Node = {};
  const names = new Map<unknown, string>();

  /** Moves a reference's target into `$defs`, because llama.cpp cannot follow references to the root or with escaped characters. */
  const refer = (ref: string): string => {
    const [name, target] = resolve(root, ref) ?? [];
    if (name === undefined) {
      resolvable = false;
      return ref;
    }
    if (!names.has(target)) {
      const legible = name.replaceAll(/[^\w-]+/g, "_");
      let own = legible;
      for (let n = 2; taken.has(own); n++) own = `${legible}${n}`;
      taken.add(own);
      names.set(target, own);
      definitions[own] = convert(target);
    }
    return `#/$defs/${names.get(target)}`;
  };

  const convert = (schema: unknown): unknown => {
    if (schema === true) return anything;
    if (!isObject(schema)) return schema;
    const node = withRulesInWords(withOneKindOfItems(withoutIntersection(schema)));
    const { $ref, properties, items, additionalProperties: others } = node;
    if (typeof $ref === "string") node["$ref"] = refer($ref);
    if (isObject(properties)) node["properties"] = mapValues(properties, convert);
    if (items !== undefined)
      node["items"] = Array.isArray(items) ? items.map(convert) : convert(items);
    if (isObject(others) && Object.keys(others).length === 0) node["additionalProperties"] = true;
    else if (isObject(others)) node["additionalProperties"] = convert(others);
    // llama.cpp spells out the names that further properties must not have, byte by byte and without escapes.
    const unspellable = Object.keys(properties ?? {}).some((name) => /[^ -~]|[\]^\\]/.test(name));
    if (others && unspellable) delete node["additionalProperties"];
    for (const key of CHOICES) if (Array.isArray(node[key])) node[key] = node[key].map(convert);
    for (const key of UNREAD) if (key in node) node[key] = withReferences(node[key]);
    // Referenced definitions are added back at the root.
    for (const key of DEFINITIONS) delete node[key];
    return TELLS_TYPE.some((key) => key in node) ? node : { ...anything, ...node };
  };

  const withReferences = (value: unknown): unknown =>
    JSON.parse(JSON.stringify(value), (key, one: unknown) =>
      key === "$ref" && typeof one === "string" ? refer(one) : one,
    );

  const converted = convert(root) as Node;
  if (!resolvable) return root; // a reference uses an anchor or a URL, which only providers without a grammar follow
  return names.size === 0 ? converted : { ...converted, $defs: definitions };
}

/** The part of the schema that a reference points to, and its name. */
function resolve(root: Node, ref: string): [string, unknown] | undefined {
  if (!/^#(?:\/|$)/.test(ref)) return undefined;
  let found: [string, unknown] = ["root", root];
  for (const step of ref.split("/").slice(1)) {
    const holder = Object(found[1]) as Node;
    const name = [step, unescaped(step)].find((one) => Object.hasOwn(holder, one));
    if (name === undefined) return undefined;
    found = [name, holder[name]];
  }
  return found;
}

function unescaped(pointer: string): string {
  return new URLSearchParams(`n=${pointer}`).get("n")!.replaceAll("~1", "/").replaceAll("~0", "~");
}

/** Merges an `allOf` of a non-object type, which llama.cpp would treat as an object. The first value of each keyword wins. */
function withoutIntersection(schema: Node): Node {
  const { allOf, ...rest } = schema;
  if (!Array.isArray(allOf) || !allOf.every(isObject)) return schema;
  const merged = Object.assign({}, ...allOf.toReversed(), rest) as Node;
  if (merged["type"] === undefined || merged["type"] === "object") return schema;
  return withDescribedRules(merged, { allOf });
}

/** llama.cpp reads `prefixItems` only where there are no `items`, and needs one choice at least. */
function withOneKindOfItems(schema: Node): Node {
  const { prefixItems, items, ...rest } = schema;
  const none = isObject(items) && Array.isArray(items["anyOf"]) && items["anyOf"].length === 0;
  if (none) return { ...rest, items: { type: "null" } };
  if (items === false && prefixItems === undefined)
    return { ...rest, items: { type: "null" }, maxItems: 0 };
  if (!Array.isArray(prefixItems) || items === undefined) return schema;
  if (items === false) return { maxItems: prefixItems.length, ...rest, prefixItems };
  return { ...rest, items: { anyOf: [...(prefixItems as unknown[]), items] } };
}

/** Returns a copy in which the rules that a grammar cannot express have moved into the description. */
function withRulesInWords(schema: Node): Node {
  const node = { ...schema };
  const lost: Node = {};
  const { pattern } = schema;
  if (typeof pattern === "string") {
    node["pattern"] = grammarPattern(pattern);
    if (node["pattern"] === undefined) lost["pattern"] = pattern;
  }
  for (const key of BOUNDS) if (Number(schema[key]) > MAX_REPEATS) lost[key] = schema[key];
  for (const key of Object.keys(lost)) delete node[key];
  return withDescribedRules(node, lost);
}

function withDescribedRules(node: Node, rules: Node): Node {
  const words = Object.entries(rules).map(([key, value]) => `${key}: ${JSON.stringify(value)}`);
  if (words.length === 0) return node;
  return {
    ...node,
    description: [node["description"], words.join(", ")].filter(Boolean).join("; "),
  };
}
