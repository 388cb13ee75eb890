// Entry point for `plexus/testing`. It is separate from index.ts so that a unit test does not load the whole mesh.
export { testContext } from "./replay/test-context.ts";
export type { TestContext, TestContextOptions, TestEntityOptions } from "./replay/test-context.ts";
export type { TestEntityContext } from "./replay/test-command.ts";
