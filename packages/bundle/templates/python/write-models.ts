// Writes each schema that contracts.ts exports as JSON Schema, and has quicktype make service/models.py of them.
import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { z } from "zod";
import * as contracts from "./contracts.ts";

mkdirSync(".plexus/schemas", { recursive: true });
const files = Object.entries(contracts).flatMap(([name, schema]) => {
  if (!(schema instanceof z.ZodType)) return [];
  const file = `.plexus/schemas/${name}.json`;
  const described = z.toJSONSchema(schema, {
    unrepresentable: "any",
    override({ zodSchema, jsonSchema }) {
      if (zodSchema instanceof z.ZodDate)
        Object.assign(jsonSchema, { type: "string", format: "date-time" });
    },
  });
  writeFileSync(file, JSON.stringify(described, null, 2));
  return [file];
});

const style = "--just-types --pydantic-base-model --no-nice-property-names --no-combine-classes";
const options = `--src-lang schema --out service/models.py ${style}`.split(" ");
execFileSync("npx", ["--yes", "quicktype@26", ...options, ...files], { stdio: "inherit" });
