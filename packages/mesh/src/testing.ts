// Entry point for `plexus/testing`. It is separate from index.ts so that a unit test does not load the whole mesh.
export { testContext, type TestContext, type TestContextOptions } from "./replay/test-context.ts";
