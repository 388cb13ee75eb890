import { join } from "node:path";
import { agent, role, topic } from "@plexus/core";
import { connect, monitorMesh, type Mesh } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { createAuthority } from "../../support/certificates.ts";
import { plexus, startShared } from "../../support/cli.ts";
import { gate, silent, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const meshes = useMeshes();
const Jobs = agent("jobs", {
  capabilities: { run: { input: z.number(), output: z.void(), durable: true } },
});
const News = topic("news", { schema: z.number(), durable: true });

function valuesIn(text: string): Record<string, number> {
  const lines = [...text.replaceAll('"', "").matchAll(/^plexus_(\S+) (\S+)$/gm)];
  return Object.fromEntries(lines.map(([, name, value]) => [name!, Number(value)]));
}
const scrape = async (mesh: Mesh) => valuesIn(await mesh.metrics.metrics());
const where = (): string[] => [
  "--server",
  meshes.broker.url,
  "--mesh",
  meshes.name,
  "--port",
  "0",
  "--json",
];

test("plexus monitor shows what waits for an agent that no process has ever hosted", async () => {
  const mesh = await meshes.join();
  const begun = Date.now();
  for (const options of [{}, { priority: "high" }, { delay: "1h" }] as const)
    await mesh.submit(Jobs, "run", 1, options);
  const stored = Date.now();
  await (await mesh.subscribe(News, () => undefined, { name: "reader" })).unsubscribe();
  await mesh.publish(News, 1);
  await mesh.questions.post("Go?");
  await mesh.schedules.set("s", {
    at: Date.now() - 30_000,
    agent: Jobs,
    capability: "run",
    input: 1,
  });
  await using monitor = startShared(["monitor", ...where()]);
  const { metrics } = JSON.parse(await monitor.waitForLine("metrics")) as { metrics: string };
  const asked = Date.now();
  const values = valuesIn(await (await fetch(`${metrics}/metrics`)).text());
  expect(values).toMatchObject({
    "task_backlog{agent=jobs}": 2,
    "tasks_delayed{agent=jobs}": 1,
    "task_hosts{agent=jobs}": 0,
    "subscription_lag{topic=news,subscription=reader}": 1,
    "subscription_runnable{topic=news,subscription=reader}": 1,
    "subscription_keep_seconds{topic=news,subscription=reader}": 0,
    "subscription_expired{topic=news,subscription=reader}": 0,
    "task_runnable{agent=jobs}": 2,
    questions_waiting: 1,
    "schedules{state=unattended}": 1,
    [`stream_copies_wanted{stream=${meshes.name}-tasks}`]: 1,
    [`stream_copies{stream=KV_${meshes.name}-leases}`]: 1,
  });
  expect(values["task_oldest_age_seconds{agent=jobs}"]).toSatisfy(
    (age: number) => age >= (asked - stored) / 1_000 && age <= (Date.now() - begun) / 1_000,
  );
  expect(values["schedule_late_seconds{state=unattended}"]).toBeGreaterThan(30);
  await monitor.kill("SIGINT");
});

test("paused tasks and events wait, and are not runnable", async () => {
  const mesh = await meshes.join();
  await mesh.submit(Jobs, "run", 1);
  await mesh.subscribe(News, () => undefined, { name: "reader" });
  await mesh.queues.pause("jobs.run");
  await mesh.topics.pause(News, "reader");
  await mesh.publish(News, 1);
  monitorMesh(mesh);
  await expect
    .poll(() => scrape(mesh))
    .toMatchObject({
      "task_backlog{agent=jobs}": 1,
      "task_runnable{agent=jobs}": 0,
      "subscription_lag{topic=news,subscription=reader}": 1,
      "subscription_runnable{topic=news,subscription=reader}": 0,
      "subscription_paused{topic=news,subscription=reader}": 1,
    });
});

test("halted tasks and events are not runnable", async () => {
  const mesh = await meshes.join();
  await mesh.submit(Jobs, "run", 1);
  await (await mesh.subscribe(News, () => undefined, { name: "reader" })).unsubscribe();
  await mesh.publish(News, 1);
  await mesh.halt("*");
  monitorMesh(mesh);
  await expect
    .poll(() => scrape(mesh))
    .toMatchObject({
      "task_runnable{agent=jobs}": 0,
      "subscription_runnable{topic=news,subscription=reader}": 0,
    });
});

test("events that wait for a person keep one host, and do not age the backlog", async () => {
  const mesh = await meshes.join();
  await mesh.host(
    agent("editor", { capabilities: { check: { on: News } } }),
    { check: (_, { signal }) => mesh.questions.ask("Print it?", { signal }) },
    { drainTimeout: 1 },
  );
  for (const key of ["a", "b", "c"]) await mesh.publish(News, 1, { key });
  monitorMesh(mesh);
  await expect
    .poll(() => scrape(mesh))
    .toMatchObject({
      "task_backlog{agent=editor}": 3,
      "task_runnable{agent=editor}": 1,
      "task_oldest_age_seconds{agent=editor}": 0,
    });
});

test("plexus monitor says what to do about a port that is taken", async () => {
  const { url } = meshes.broker;
  const args = ["monitor", "--server", url, "--port", new URL(url).port];
  expect((await plexus(args, { alone: false })).stderr).toContain("Choose another --port");
});

test("a monitor makes no stream, and a host tells its slots and how long tasks have waited", async () => {
  const mesh = await meshes.join();
  monitorMesh(mesh);
  expect(
    Object.keys(await scrape(mesh)).filter((name) => name.startsWith("stream_copies{")),
  ).toEqual(["leases", "registry"].map((one) => `stream_copies{stream=KV_${meshes.name}-${one}}`)); // those of connect()
  const [begun, end] = [gate(), gate()];
  await mesh.submit(Jobs, "run", 1);
  const run = (): Promise<void> => {
    begun.open();
    return end.opened;
  };
  await mesh.host(Jobs, { run }, { taskConcurrency: 4 });
  await begun.opened;
  const values = await scrape(mesh).finally(() => end.open());
  expect(values).toMatchObject({ "tasks_running{agent=jobs}": 1, "task_slots{agent=jobs}": 4 });
  expect(values["task_wait_seconds_sum{agent=jobs,capability=run}"]).toBeGreaterThan(0);
});

test("a monitor says what its role cannot read, and shows no figure for it", async () => {
  const roles = [
    role("monitor", { operates: ["inspect", "observe"], reads: [Jobs] }),
    role("blind", {}),
  ];
  await using secured = await startSecured(roles, { log: silent });
  const [monitor, blind] = [await secured.join("m", "monitor"), await secured.join("b", "blind")];
  for (const mesh of [monitor, blind]) monitorMesh(mesh);
  const { schedules } = await secured.join("a", "admin");
  await schedules.set("s", { every: "1h", agent: Jobs, capability: "run", input: 1 });
  await schedules.trigger("s");
  await expect(monitor.schedules.pause("s")).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  const seen = await scrape(monitor);
  expect(seen).toMatchObject({ "task_backlog{agent=jobs}": 1, "schedules{state=unattended}": 1 });
  expect(Object.keys(seen).filter((name) => name.startsWith("monitor_up") && !seen[name])).toEqual(
    [],
  );
  const unseen = await scrape(blind);
  expect(unseen).toMatchObject({
    "monitor_up{source=queues}": 0,
    "monitor_up{source=schedules}": 0,
  });
  expect(Object.keys(unseen).filter((name) => /^(schedules|task_backlog)/.test(name))).toEqual([]);
});

test("a process tells when the broker's certificate expires", async () => {
  using authority = createAuthority();
  const { cert, key } = authority.issue("broker", "IP:127.0.0.1", 3);
  await using broker = await startBroker({ config: { tls: { cert_file: cert, key_file: key } } });
  await using mesh = await connect({
    servers: `tls://127.0.0.1:${broker.port}`,
    tls: { ca: authority.ca },
  });
  const expiry = (await scrape(mesh))["certificate_expiry_seconds{kind=broker}"]!;
  expect((expiry - Date.now() / 1_000) / 86_400).toBeCloseTo(3, 1);
});

test("the console of compose.yaml admits a session token, and nothing less", async () => {
  const file = join(import.meta.dirname, "..", "..", "..", "deploy", "monitoring", "console.ts");
  await using gateway = startShared(["gateway", file, ...where()]);
  const { url } = JSON.parse(await gateway.waitForLine("url")) as { url: string };
  const { token } = await (
    await meshes.join()
  ).tokens.issue({ subject: "me", scopes: ["console:write"] });
  const ask = async (shown: string): Promise<number> => {
    const headers = { authorization: `Bearer ${shown}`, "content-type": "application/json" };
    return (
      await fetch(`${url}/console/api/schedules/list`, { method: "POST", headers, body: "{}" })
    ).status;
  };
  expect([await ask(token), await ask("guess")]).toEqual([200, 401]);
});
