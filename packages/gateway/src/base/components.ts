/** The schemas of a document of OpenAPI or OpenRPC. */
export class Components {
  readonly schemas: Record<string, unknown> = {};

  /** Takes a schema that stands alone, and returns it with references that hold within the document. */
  add(name: string, schema: unknown): Record<string, unknown> {
    const moved = JSON.stringify(schema ?? {}).replaceAll(
      '"$ref":"#',
      `"$ref":"${reference(name).$ref}`,
    );
    const { $schema: _, $id: _id, ...rest } = JSON.parse(moved) as Record<string, unknown>;
    return (this.schemas[name] = rest);
  }

  /** {@link add}, and the reference to it. */
  refer(name: string, schema: unknown): object {
    this.add(name, schema);
    return reference(name);
  }
}

export function reference(name: string): { $ref: string } {
  return { $ref: `#/components/schemas/${name}` };
}
