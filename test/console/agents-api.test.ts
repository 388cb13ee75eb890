import { agent, role, state } from "@plexus/core";
import { consoleRole, startGateway } from "@plexus/gateway";
import type { Mesh } from "@plexus/mesh";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { silent, upTo, useMeshes } from "../support/mesh.ts";
import { startSecured } from "../support/secured.ts";
import { askConsole } from "./support.ts";

const meshes = useMeshes();
const echo = { input: z.string(), output: z.string() };

async function consoleOf(mesh: Mesh) {
  const gateway = await startGateway(mesh, {
    port: 0,
    mcp: false,
    a2a: false,
    console: { local: "write" },
  });
  return {
    ask: async (route: string, input = {}) =>
      (await askConsole(`${gateway.url}/console/`, `agents/${route}`, input)).text(),
    [Symbol.asyncDispose]: () => gateway[Symbol.asyncDispose](),
  };
}

test("the map folds many agents into families, and a search opens one", async () => {
  const mesh = await meshes.join({ name: "shop" });
  const names = [...upTo(40).map((n) => `analyst-${n}`), "risk-eu", "risk-us", "desk"];
  await Promise.all(
    names.map(async (name) => {
      const contract = agent(name, { capabilities: { echo } });
      await mesh.host(contract, { echo: (input) => input });
      await mesh.get(contract).echo("a");
    }),
  );
  await using api = await consoleOf(mesh);
  const labels = async (q: string) => {
    const { map } = JSON.parse(await api.ask("list", { q })) as {
      map: { nodes: { label: string }[] };
    };
    return map.nodes.map(({ label }) => label);
  };
  await expect
    .poll(() => labels(""))
    .toEqual(["shop", "40 analyst agents", "desk", "2 risk agents"]);
  expect(await labels("risk")).toEqual(["shop", "risk-eu", "risk-us"]);
  expect(await labels("analyst")).toContain("25 other agents");
  expect(await api.ask("try", { name: "desk", capability: "constructor" })).toContain(
    "NO_CAPABILITY",
  );
  expect(await api.ask("show", { name: "a.>" })).toContain("no agent's name");
});

test("under roles, figures need no right, and playground and tail only their own", async () => {
  const Desk = agent("desk", { capabilities: { echo: { ...echo, durable: true } } });
  const Notes = state("notes", { schema: z.string() });
  const Pay = state("pay", { schema: z.string() });
  const desk = role("desk", { hosts: [Desk], writes: [Notes, Pay] });
  await using secured = await startSecured(
    [
      desk,
      consoleRole("viewer", [desk]),
      consoleRole("operator", [desk], { write: true }),
      role("onlooker", { operates: ["tail"], reads: [Notes] }),
    ],
    { log: silent, protection: "confidential" },
  );
  const host = await secured.join("host", "desk");
  const { info } = await host.host(Desk, { echo: (input) => input });
  await using viewer = await consoleOf(await secured.join("bob", "viewer"));
  await using operator = await consoleOf(await secured.join("ada", "operator"));
  const trial = { name: "desk", capability: "echo", input: "hi" };
  for (const asTask of [true, false])
    expect(await operator.ask("try", { ...trial, asTask })).toContain('{"result":"hi"}');
  expect(await viewer.ask("contract", trial)).toContain('"durable":true');
  expect(await viewer.ask("try", trial)).toContain("role may not use desk.echo");
  await expect.poll(() => viewer.ask("list")).toContain('"from":"ada"');

  const seen = new Set<unknown>();
  const onlooker = await secured.join("eve", "onlooker");
  onTestFinished(onlooker.tap(({ kind, value }) => kind === "state_update" && seen.add(value)));
  const written = async () => {
    await host.state(Pay).set("a", "secret");
    await host.state(Notes).set("a", "note");
    return [...seen];
  };
  await expect.poll(written).toEqual(["note"]);
  seen.clear();
  await expect.poll(written).toEqual(["note"]);

  expect(await viewer.ask("drain", info)).toContain("UNAUTHORIZED");
  await operator.ask("drain", info);
  await expect.poll(() => host.agents()).toEqual([]);
});
