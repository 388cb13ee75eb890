import { join } from "node:path";
import { expect, test } from "vitest";
import { upTo, useMeshes } from "../../support/mesh.ts";
import { NODE_ON_SOURCES, startProcess } from "../../support/processes.ts";
import { sized } from "../../support/size.ts";
import { AGENTS, workOf } from "./fleet-host.ts";
import { startApi } from "./stand-in.ts";

const meshes = useMeshes();
const LIMIT = 5;
const [BACKLOG, LATER] = sized([40, 5], [450, 50]);
const PAUSE_S = sized(2, 10);
/** Only the full form judges times. In the short form, other tests may stall the stand-in. */
const judgesTimes = sized(false, true);

test("three processes of two agents keep one limit, through a 429 and a kill", async () => {
  using api = await startApi();
  const mesh = await meshes.join();
  await using hosts = new AsyncDisposableStack();
  const command = [join(import.meta.dirname, "fleet-host.ts"), meshes.broker.url, meshes.name];
  const started = upTo(3).map(() =>
    hosts.use(startProcess([...NODE_ON_SOURCES, ...command, api.url, String(LIMIT)])),
  );
  await Promise.all(started.map((host) => host.waitForLine(/ready/, 60_000)));
  const [first, second] = AGENTS;
  const publish = (name: string, count: number) =>
    Promise.all(upTo(count).map((id) => mesh.publish(workOf(name), { id: String(id) })));
  const served = () => api.requests.filter(({ status }) => status === 200);
  const done = () => new Set(served().map(({ path }) => path)).size;
  const until = (count: number) =>
    expect.poll(done, { timeout: 200_000 }).toBeGreaterThanOrEqual(count);

  api.answer = () => (api.requests.length === BACKLOG / 2 ? [429, PAUSE_S] : 200);
  await publish(first, BACKLOG);
  await until(BACKLOG / 10);
  await publish(second, LATER);
  await until(BACKLOG * 0.7);
  await started[0]!.kill("SIGKILL");
  await until(BACKLOG + LATER);

  const { requests } = api;
  const refusedMs = requests.find(({ status }) => status === 429)!.atMs;
  const inPause = requests
    .map(({ atMs }) => Math.round(atMs - refusedMs))
    .filter((ms) => ms > 0 && ms < PAUSE_S * 1_000);
  const busyMs = requests.at(-1)!.atMs - requests[0]!.atMs - PAUSE_S * 1_000;
  const used = (requests.length - 1) / ((busyMs / 1_000) * LIMIT);
  const secondEnds = requests.findLastIndex(({ path }) => path.startsWith(second));
  console.log({ requests: requests.length, peak: api.peak, used, inPause, secondEnds });
  expect(await mesh.tasks.deadLetters.list()).toEqual([]);
  expect(used).toBeLessThan(1.2);
  expect(secondEnds).toBeLessThan(BACKLOG);
  if (!judgesTimes) return;
  expect(api.peak).toBeLessThanOrEqual(LIMIT + 3);
  expect(used).toBeGreaterThanOrEqual(0.9);
  expect(inPause.filter((ms) => ms > 250)).toEqual([]);
}, 300_000);
