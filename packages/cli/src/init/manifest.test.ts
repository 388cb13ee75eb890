import { join } from "node:path";
import { expect, test } from "vitest";
import { projectManifest, readManifest } from "./manifest.ts";
import { PAGE_PACKAGES } from "./template.ts";

test("the chat page gets its packages in the versions that the repository tests", () => {
  const { devDependencies } = readManifest(join(import.meta.dirname, "..", "..", "..", ".."));
  expect(devDependencies).toMatchObject({
    ...PAGE_PACKAGES.dependencies,
    ...PAGE_PACKAGES.devDependencies,
  });
});

test("a package that the project has already keeps its version and its list", () => {
  const found = {
    dependencies: { "@types/react": "19.0.0" },
    devDependencies: { react: "19.2.0" },
  };
  const needs = { plexus: "*", zod: "*", others: PAGE_PACKAGES };
  const { dependencies, devDependencies } = projectManifest("shop", found, needs, "tsc");
  expect(dependencies).toMatchObject({
    "@types/react": "19.0.0",
    ai: PAGE_PACKAGES.dependencies.ai,
  });
  expect(dependencies).not.toHaveProperty("react");
  expect(devDependencies).toMatchObject({ react: "19.2.0" });
  expect(devDependencies).not.toHaveProperty("@types/react");
});
