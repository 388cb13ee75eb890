import { Validator, type Schema, type SchemaObject } from "@cfworker/json-schema";

/** A rule of a JSON Schema that a value breaks. */
export interface SchemaError {
  readonly keyword: string;
  /** The JSON Pointer of the part of the value, such as `#/items/0`. */
  readonly instanceLocation: string;
  readonly error: string;
}

/**
 * @internal Returns a function that lists the errors of a JSON value. Both throw for a schema that
 * cannot be used. `$schema` is ignored, because the validator refuses unknown and mixed dialects.
 */
export function errorFinder(
  schema: unknown,
  options: { readonly defaultDraft?: "7"; readonly shortCircuit?: boolean } = {},
): (value: unknown) => SchemaError[] {
  const undeclared = JSON.parse(JSON.stringify(schema), (key, value: unknown) =>
    key === "$schema" && typeof value === "string" ? undefined : value,
  ) as Schema;
  // With a URI, each error says where its rule is.
  const validator = new Validator(undeclared, { ...options, retrievalURI: "plexus:/schema" });
  return (value) =>
    validator.validate(value).errors.map((found) => {
      const { keyword, instanceLocation, absoluteKeywordLocation: rule } = found;
      if (keyword !== "enum" && keyword !== "const") return found;
      // The validator leaves out the allowed values, which a person or a model needs to correct its own.
      const part = validator.resolve(rule!.slice(0, -`/${keyword}`.length)) as SchemaObject;
      const allowed = `${keyword === "enum" ? "any of " : ""}${JSON.stringify(part[keyword])}`;
      return { keyword, instanceLocation, error: `Instance does not match ${allowed}.` };
    });
}
