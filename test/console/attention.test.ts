import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { noBrowser, openConsole, type TestConsole } from "./support.ts";

describe.skipIf(noBrowser)("the page Needs attention", () => {
  let t: TestConsole;
  beforeAll(async () => void (t = await openConsole()));
  afterAll(() => t.close());

  it("resumes what is halted", async () => {
    await t.mesh.halt("*");
    await t.visit("/");
    await t.page.getByRole("table", { name: "Halts" }).waitFor();
    await t.check("attention");
    await t.confirm("Resume");
    await expect.poll(() => t.mesh.halts()).toEqual([]);
  });
});
