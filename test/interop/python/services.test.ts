// `plexus run` and `plexus replay --open` on the commands of a mesh file.
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { serviceContracts } from "@plexus/gateway";
import { spawnNode } from "@plexus/testing";
import { beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { plexus, startPlexus } from "../../support/cli.ts";
import { freePort } from "../../support/free-port.ts";
import { useMeshes } from "../../support/mesh.ts";
import { PACKAGE, PYTHON_ENV, noPython, startPython } from "../../support/python.ts";

const PATIENTLY = { timeout: 90_000, interval: 100 };

const service = (effect: string, start = "shop.run()") => `
import os, plexus
from datetime import datetime
from decimal import Decimal
from pydantic import BaseModel

class Line(BaseModel):
    price: Decimal
class Order(BaseModel):
    lines: list[Line]
    due: datetime = datetime(2030, 1, 2)

shop = plexus.Agent("shop")

@shop.call()
async def check(order: Order, context: plexus.Context) -> Order:
    return order

@shop.task()
async def ship(order: str, context: plexus.Context) -> None:
    await context.effect("${effect}", lambda key: 1)
    await context.ask("approve", "Ship it?")

${start}
`;
const declared = (name: string) =>
  service(
    "a",
    `shop.sender("${name}", plexus.Topic("orders", Order), secret_env="KEY"); shop.run()`,
  );
const MOUNTED = `
import fastapi, uvicorn
app = fastapi.FastAPI()
app.mount("/agents/shop", shop)
uvicorn.run(app, port=int(os.environ["SERVICE_PORT"]))`;
const host = (port: string) => `
import { agent, connect } from "plexus";
import { forward } from "plexus/gateway";
import { z } from "zod";
const Shop = agent("shop", { capabilities: { ship: { input: z.string(), output: z.null(), durable: true } } });
await (await connect()).host(Shop, { ship: forward("http://127.0.0.1:" + ${port} + "/ship", { secret: "s" }) });`;

describe.skipIf(noPython)("an entry with a command", { timeout: 240_000 }, () => {
  const t = useMeshes();
  let cwd: string;
  beforeEach(() => {
    cwd = mkdtempSync(join(import.meta.dirname, "..", "..", ".page-"));
    onTestFinished(() => rmSync(cwd, { recursive: true }));
  });
  const env = () => ({
    ...PYTHON_ENV,
    PYTHONPATH: PACKAGE,
    PLEXUS_SERVERS: t.broker.url,
    PLEXUS_MESH: t.name,
  });
  const run = (...args: string[]) => plexus(args, { cwd, env: env(), alone: true });
  function project(code: string, more = {}): void {
    const agents = { shop: { command: ["python3", "shop.py"], ...more } };
    writeFileSync(join(cwd, "mesh.ts"), `export default ${JSON.stringify({ agents })}`);
    writeFileSync(join(cwd, "shop.py"), code);
  }

  test("inside FastAPI gives its contracts to a TypeScript caller, and fails a harmful release", async () => {
    project(service("reserve", MOUNTED), { host: { path: "/agents/shop" } });
    await using running = startPlexus(["run", "shop"], env(), cwd);
    expect(await run("run", "shop", "--describe", "shop.json")).toMatchObject({ code: 0 });
    const description = JSON.parse(readFileSync(join(cwd, "shop.json"), "utf8")) as {
      capabilities: { check: object; ship: { durable: true } };
    };
    const { agent: Shop } = serviceContracts(description);
    await running.waitForLine("hosting", PATIENTLY.timeout);
    const mesh = await t.join();
    const checked = { lines: [{ price: "1E+2" }, { price: "0.5" }], due: "2030-01-02T00:00:00" };
    expect(await mesh.get(Shop).check({ lines: [{ price: "1E+2" }, { price: 0.5 }] })).toEqual(
      checked,
    );
    await expect(mesh.get(Shop).check({ lines: [{}] })).rejects.toThrow(/lines.0.*"price"/);
    await expect(mesh.get(Shop).check({ lines: [], due: "soon" })).rejects.toMatchObject({
      code: "INVALID_INPUT",
    });

    await mesh.submit(Shop, "ship", "A7");
    await expect
      .poll(async () => (await mesh.questions.list()).questions, PATIENTLY)
      .toHaveLength(1);
    project(service("hold"));
    const { code, stdout } = await run("replay", "--open", "shop");
    expect([code, stdout]).toEqual([1, expect.stringContaining('"reserve"')]);
  });

  test("beside a module passes a replay only if the module's requests reach the new service", async () => {
    const port = await freePort();
    const entry = { module: "./host.ts", env: { SERVICE_PORT: String(port), SERVICE_SECRET: "s" } };
    project(service("reserve"), entry);
    writeFileSync(join(cwd, "host.ts"), host("process.env.SERVICE_PORT"));
    writeFileSync(join(cwd, "fixed.ts"), host(String(port)));
    await using old = new AsyncDisposableStack();
    old.use(spawnNode(join(cwd, "fixed.ts"), { env: env() }));
    old.use(await startPython(join(cwd, "shop.py"), port, entry.env));
    const mesh = await t.join();
    const capabilities = { ship: { durable: true } };
    await mesh.submit(
      serviceContracts({ protocol: 2, agent: "shop", capabilities }).agent,
      "ship",
      "A7",
    );
    await expect
      .poll(async () => (await mesh.questions.list()).questions, PATIENTLY)
      .toHaveLength(1);

    expect(await run("replay", "--open", "shop.ship")).toMatchObject({ code: 0 });
    project(service("hold"), entry);
    expect(await run("replay", "--open", "shop.ship")).toMatchObject({
      code: 1,
      stdout: expect.stringContaining('"reserve"') as string,
    });
    project(service("hold"), { ...entry, module: "./fixed.ts" });
    expect(await run("replay", "--open", "shop.ship")).toMatchObject({
      code: 1,
      stdout: expect.stringContaining("and not the command") as string,
    });
  });

  test("is generated over no file of the user's, and a changed sender gets a warning", async () => {
    const generate = () => run("run", "shop", "--describe", "mesh.ts", "--", "python3", "shop.py");
    const meshFile = join(cwd, "mesh.ts");
    project(declared("web"));
    const byHand = readFileSync(meshFile, "utf8");
    expect((await generate()).stderr).toContain("written or changed by hand");
    expect((await run("run", "shop", "--describe", "mesh.ts")).stderr).toContain("-- python3");
    expect(readFileSync(meshFile, "utf8")).toBe(byHand);

    rmSync(meshFile);
    expect(await generate()).toMatchObject({ code: 0 });
    writeFileSync(join(cwd, "shop.py"), declared("app"));
    await using running = startPlexus(["run", "shop"], env(), cwd);
    await expect
      .poll(() => running.stderr(), PATIENTLY)
      .toContain("Run: plexus run shop --describe mesh.ts -- python3 shop.py");
  });

  test.each([
    ["import missing", /No module named 'missing'[^]*waited in vain for `python3 shop.py`/],
    [service("a", 'shop.uses.append(plexus.Remote("bank")); shop.run()'), /"bank".*host.remote/],
  ])("that cannot be hosted ends with the reason: %#", async (code, reason) => {
    project(code);
    const ended = await run("run", "shop");
    expect(ended.stderr).toMatch(reason);
    expect(ended.code).not.toBe(0);
  });
});
