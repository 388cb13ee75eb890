import { journal, state, topic } from "@plexus/core";
import type { WorkspaceConflict } from "@plexus/mesh";
import { afterAll, beforeAll, expect, it } from "vitest";
import { z } from "zod";
import { plexus } from "../../../support/cli.ts";
import { jsonOf } from "../../../support/http.ts";
import { askConsole, type OpenConsole, type TestConsole } from "../support.ts";

export function dataPage(openConsole: OpenConsole): void {
  let t: TestConsole;
  beforeAll(async () => void (t = await openConsole()));
  afterAll(() => t.close());
  const open = (name: string) => t.page.getByRole("link", { name, exact: true }).first().click();
  const rows = (name: string) =>
    t.page.getByRole("table", { name }).locator("tbody tr").allInnerTexts();

  it("names what does not exist, and does not create it", async () => {
    for (const kind of ["topic", "journal", "state"]) {
      expect(
        (await jsonOf(askConsole(t.url, `data/${kind}`, { name: "a.>" }))).error.message,
      ).toContain("There is no");
      const list = kind === "topic" ? "topics/list" : `data/${kind}s`;
      expect(await jsonOf(askConsole(t.url, list))).toMatchObject({ total: 0 });
    }
  });

  it("pages through a topic from its newest event, and shows markup as text", async () => {
    const Orders = topic("orders.{shop}", {
      schema: z.object({ shop: z.string(), note: z.string() }),
      durable: {},
    });
    for (let n = 1; n <= 28; n++)
      await t.mesh.publish(Orders, { shop: "north", note: `<b>${n}</b>`.repeat(n * 4) });
    await t.visit("/topics");
    await open("orders.{shop}");
    await expect.poll(async () => (await rows("Events"))[0]).toContain("<b>28</b>");
    await t.page.getByRole("button", { name: "Next" }).click();
    await expect.poll(() => rows("Events")).toHaveLength(3);
    await t.check("topic");
  });

  it("shows a journal, and one key of it", async () => {
    const ledger = t.mesh.journal(journal("ledger", { events: { moved: z.number() } }));
    await ledger.append("ada l.", { type: "moved", data: 700 });
    await ledger.append("bob", { type: "moved", data: 5 });
    await t.visit("/data?tab=journals");
    await open("ledger");
    await open("ada l.");
    await expect.poll(() => rows("Events")).toEqual([expect.stringContaining("700")]);
  });

  it("shows states as the command does, and leaves personal ones encrypted", async () => {
    const flags = t.mesh.state(state("flags", { schema: z.string(), storage: "memory" }));
    const long = "k".repeat(300);
    for (const key of ["dark mode", long]) await flags.set(key, "on");
    await t.mesh
      .state(state("people", { schema: z.string(), forgettable: true }))
      .set("ada", "private");
    const command = plexus(["state", "flags", "--json", "--server", t.broker.url]);
    await t.visit("/data?tab=states");
    await open("flags");
    await t.page.getByLabel("Key").fill("dark");
    await expect.poll(() => rows("Values")).toEqual([expect.stringMatching(/dark mode\s+"on"/)]);
    await t.visit("/data/states/people");
    await expect.poll(() => rows("Values")).toEqual([expect.stringMatching(/ada\s+encrypted/)]);
    expect(JSON.parse((await command).stdout)).toMatchObject([
      { key: "dark mode", value: "on" },
      { key: long },
    ]);
  });

  it("shows a workspace's history and diffs, and decides only the conflict that was seen", async () => {
    await t.mesh.hostWorkspaces();
    const [ada, bob] = [
      t.mesh.workspace("shop", { agent: "ada" }),
      t.mesh.workspace("shop", { agent: "bob" }),
    ];
    await ada.write("src/cart.ts", "one\ntwo\n");
    await bob.write("src/cart.ts", "one\n2\n", { base: 1, message: "count in figures" });
    const found = Promise.withResolvers<WorkspaceConflict>();
    const waiting = ada.write("src/cart.ts", "one\nzwei\n", {
      resolve: "escalate",
      onConflict: found.resolve,
    });
    const { id } = await found.promise;
    expect(
      (await askConsole(t.url, "data/resolve", { name: "shop", id, seen: [1], winner: "ours" }))
        .status,
    ).toBe(409);
    await t.visit("/data?tab=workspaces");
    await t.page.getByText("1 to decide").waitFor();
    expect(await rows("Workspaces")).toHaveLength(1);
    await open("shop");
    await open("count in figures");
    await t.page.getByText("-two").waitFor();
    await t.check("diff");
    await open("src/cart.ts");
    await expect.poll(() => rows("History")).toHaveLength(2);
    await open("← shop");
    await open("Decide");
    await t.page.getByRole("button", { name: "Merge by hand" }).click();
    await t.page.getByRole("textbox").fill("one\n2, zwei\n");
    await t.check("conflict");
    await t.page.getByRole("dialog").getByRole("button", { name: "Merge by hand" }).click();
    await t.page.getByText("Decided by local").waitFor();
    await waiting;
    expect((await bob.diff(2, 3))[0]!.diff).toContain("+2, zwei");
  });
}
