import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect } from "vitest";
import type { EventFinding } from "../../../packages/cli/src/replay/event-findings.ts";
import type { EventReport } from "../../../packages/cli/src/replay/event-report.ts";
import { plexus } from "../../support/cli.ts";
import { useMeshes } from "../../support/mesh.ts";
import { Jobs, hostDesk, type Job } from "./desk.ts";

type Texts = Record<string, string>;
type Replayed = Omit<EventReport, "events"> & { verdict: string; found: Texts; code: unknown };

/** Records jobs of the listener with tools in each test's mesh, and replays them. */
export function useDesk() {
  const meshes = useMeshes();
  const cwd = mkdtempSync(join(tmpdir(), "plexus-replay-test-"));
  afterAll(() => rmSync(cwd, { recursive: true }));

  async function record(jobs: readonly Job[]): Promise<void> {
    await using mesh = await meshes.join();
    for (const job of jobs) await mesh.publish(Jobs, job);
    await using _ = await hostDesk(mesh);
    const ended = async () => (await mesh.tasks.search({ state: "completed" })).total;
    await expect.poll(ended, { timeout: 100_000, interval: 200 }).toBe(jobs.length);
  }

  function run(changes: Texts, args: string[] = [], more: Texts = {}) {
    const place = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
    const env = { ...place, CHANGES: JSON.stringify(changes), ...more };
    const program = join(import.meta.dirname, "desk-program.ts");
    const command = ["replay", "desk.work", "--definition", program, "--run", "ask"];
    return plexus([...command, ...args], { cwd, env, alone: true });
  }

  /** `found` has the changes of each job that has any. */
  async function replay(changes: Texts, args: string[] = [], env: Texts = {}): Promise<Replayed> {
    const { stdout, stderr, code } = await run(changes, ["--json", ...args], env);
    expect(stdout || `${code} ${stderr}`).toContain("verdict");
    const { events, ...report } = JSON.parse(stdout) as EventReport & {
      verdict: string;
      events: EventFinding[];
    };
    const found: Texts = {};
    for (const { event, aspects } of events) {
      const own = aspects.filter(({ kind }) => kind !== "wording");
      if (own.length > 0) found[event.key] = own.map(({ kind, of }) => `${kind} ${of}`).join();
    }
    return { ...report, found, code };
  }

  return { meshes, record, run, replay };
}
