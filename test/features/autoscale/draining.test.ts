import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { once } from "node:events";
import { join } from "node:path";
import { agent } from "@plexus/core";
import { DockerDriver } from "@plexus/ops";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { loadMeshFile } from "../../../packages/cli/src/dev/mesh-file.ts";
import { Project } from "../../../packages/cli/src/dev/project.ts";
import { Project as Folder } from "../../distribution/install/project.ts";
import { useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const PATIENTLY = { timeout: 30_000 };
const Holder = agent("holder", { capabilities: { hold: { input: z.string(), output: z.void() } } });

test(
  "a local replica that drains holds up no new one, as long as the maximum leaves room",
  { timeout: 120_000 },
  async () => {
    using folder = new Folder();
    const holder = { module: join(import.meta.dirname, "holder.ts"), scale: { max: 3 } };
    folder.write("mesh.mjs", `export default ${JSON.stringify({ agents: { holder } })}`);
    const mesh = await meshes.join();
    const seen: string[] = [];
    await using project = new Project({
      file: folder.path("mesh.mjs"),
      definition: await loadMeshFile(folder.path("mesh.mjs"), new Map()),
      mesh,
      view: {
        show(event) {
          if ("process" in event)
            seen.push(`${event.process} ${"line" in event ? event.line : event.event}`);
        },
      },
      env: { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name },
      watch: false,
      idle: true,
    });
    const release = (): void => writeFileSync(folder.path("released"), "");
    using _ = { [Symbol.dispose]: release };
    const set = (count: number) => project.set("holder", count, undefined, 3);
    const calls: Promise<unknown>[] = [];
    const occupy = async (name: string): Promise<void> => {
      await expect.poll(() => seen, PATIENTLY).toContain(`${name} ready`);
      await expect.poll(() => mesh.agents().map((one) => one.name), PATIENTLY).toEqual([name]);
      calls.push(mesh.get(Holder).hold(folder.path("released"), { timeout: "100s" }));
      await expect.poll(() => seen, PATIENTLY).toContain(`${name} holds`);
    };

    await set(1);
    await occupy("holder-1");
    await set(0);
    expect(await set(1)).toBe(1);
    await occupy("holder-2");

    await mesh.agents.drain(mesh.agents()[0]!.instance);
    await expect.poll(() => project.read("holder"), PATIENTLY).toMatchObject({ count: 0 });
    expect(await set(3)).toBe(1);
    await expect.poll(() => seen, PATIENTLY).toContain("holder-3 ready");
    expect(seen.filter((line) => /stopped|ended/.test(line))).toEqual([]);

    release();
    await Promise.all(calls);
    await expect.poll(() => set(3), PATIENTLY).toBe(3);
  },
);

test("a container that drains holds up no new one, as long as the maximum leaves room", async ({
  signal,
}) => {
  using folder = new Folder();
  const containers = [{ Id: "1", State: "running", Status: "", Labels: {} }];
  const stopped = Promise.withResolvers<void>();
  // A stand-in for the engine, whose containers stop when the test says so.
  await using engine = createServer((request, response) => {
    const [, , id, verb] = request.url!.split("?")[0]!.split("/");
    response.setHeader("content-type", "application/json");
    const answer = (body: object) => void response.end(JSON.stringify(body));
    if (id === "json") return answer(containers);
    if (verb === "stop") return void stopped.promise.then(() => answer({}));
    if (id === "create") containers.push({ ...containers[0]!, Id: `${containers.length + 1}` });
    const model = { Name: "/a", Config: {}, NetworkSettings: { Networks: {} } };
    return answer({ ...model, Id: containers.at(-1)!.Id });
  });
  await once(engine.listen(folder.path("engine.sock")), "listening");
  vi.stubEnv("DOCKER_HOST", `unix://${folder.path("engine.sock")}`);
  await using driver = new DockerDriver("a", () => undefined);
  using _ = { [Symbol.dispose]: () => stopped.resolve() };

  await driver.set("a", 0, signal, 2);
  expect(await driver.set("a", 1, signal, 2)).toBe(1);
  expect(await driver.set("a", 2, signal, 2)).toBe(1);
  expect(containers).toHaveLength(2);
});
