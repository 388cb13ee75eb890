type FieldPath = readonly (string | number)[];

interface Schema {
  readonly type?: string | readonly string[];
  readonly const?: unknown;
  readonly $ref?: string;
  readonly $defs?: Readonly<Record<string, Schema>>;
  readonly anyOf?: readonly Schema[];
  readonly oneOf?: readonly Schema[];
  readonly allOf?: readonly Schema[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema | boolean;
  readonly prefixItems?: readonly Schema[];
  readonly items?: Schema | boolean;
}

/** The fields of a value that a contract's JSON Schema does not declare. A field of any option of a union counts as declared, unless that option has another tag. */
export function undeclaredFields(schema: unknown, value: unknown): FieldPath[] {
  const root = schema as Schema;
  const walk = (schemas: readonly Schema[], part: unknown, path: FieldPath): FieldPath[] => {
    if (typeof part !== "object" || part === null || ArrayBuffer.isView(part)) return [];
    const forms = [...formsOf(schemas, root)].filter((form) => hasTagsOf(form, part));
    const isList = Array.isArray(part);
    const isClosed = !isList && forms.some(({ properties }) => properties);
    return Object.entries(part).flatMap(([name, inner]) => {
      const key = isList ? Number(name) : name;
      const declared = forms.flatMap((form) => partOf(form, key));
      if (declared.length > 0) return walk(declared, inner, [...path, key]);
      return isClosed && inner !== undefined ? [[...path, key]] : [];
    });
  };
  return walk([root], value, []);
}

/** The schemas of a field or item, in a value that `schemas` describe. They are parts of `root`. */
export function partsOf(
  root: unknown,
  schemas: readonly unknown[],
  key: string | number,
): unknown[] {
  return [...formsOf(schemas as Schema[], root as Schema)].flatMap((form) => partOf(form, key));
}

/** The types that any option of these parts of `root` names. */
export function typesOf(root: unknown, schemas: readonly unknown[]): string[] {
  return [...formsOf(schemas as Schema[], root as Schema)].flatMap(({ type }) => type ?? []);
}

function hasTagsOf({ properties = {} }: Schema, part: object): boolean {
  return Object.entries(properties).every(([name, { const: tag }]) => {
    const given: unknown = Reflect.get(part, name);
    return tag === undefined || given === undefined || given === tag;
  });
}

function formsOf(schemas: readonly Schema[], root: Schema): Set<Schema> {
  const forms = new Set(schemas);
  for (const { $ref, anyOf = [], oneOf = [], allOf = [] } of forms) {
    const named = $ref === "#" ? root : root.$defs?.[$ref?.slice("#/$defs/".length) ?? ""];
    for (const form of [...anyOf, ...oneOf, ...allOf, ...(named ? [named] : [])]) forms.add(form);
  }
  return forms;
}

function partOf(form: Schema, key: string | number): Schema[] {
  const { properties = {}, additionalProperties, prefixItems, items } = form;
  const named = Object.hasOwn(properties, key) ? properties[key] : additionalProperties;
  const part = typeof key === "number" ? (prefixItems?.[key] ?? items) : named;
  return part ? [part === true ? {} : part] : [];
}
