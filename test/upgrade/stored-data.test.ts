import { TrustAuthority } from "@plexus/core";
import { publishKeyrings } from "@plexus/mesh";
import { expect, onTestFinished, test, vi } from "vitest";
import { useMeshes } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { openStore } from "./support/fixtures.ts";
import { outcome, start, startHost } from "./support/processes.ts";
import { RELEASES } from "./support/releases.ts";

const meshes = useMeshes();

/** Moves the tasks, and has the processes that follow start isolated. */
async function isolate(): Promise<void> {
  const names = {
    agents: ["desk", "archive"],
    entities: ["account", "workflow-review", "workspace"],
  };
  const hasty = await meshes.join({ isolated: true });
  await expect(hasty.isolate(names)).rejects.toMatchObject({ details: { except: names.entities } });
  vi.stubEnv("PLEXUS_ISOLATED", `except:${names.entities.join()}`);
  onTestFinished(() => void vi.unstubAllEnvs());
  const admin = await meshes.join();
  expect(await admin.isolate(names)).toMatchObject({ results: 3, effects: 2, dead: 1 });
}

/** Has the processes that follow sign and encrypt. */
async function protect(): Promise<void> {
  const roles = { admin: { "*": "serve" } } as const;
  const authority = TrustAuthority.create(meshes.name, { protection: "confidential", roles });
  const [admin, identity] = [await meshes.join(), authority.issue("new", "admin")];
  const push = (): Promise<void> =>
    publishKeyrings(admin, authority.keyrings(), authority.directory);
  await expect(push()).rejects.toThrow(/-state-flags.*--unsigned-until now/);
  authority.configure({ unsignedUntil: Date.now() + 6_000 }); // the broker stores the delayed task anew when it is due
  await push();
  vi.stubEnv("PLEXUS_IDENTITY", identity);
}

test.each([
  ...RELEASES.map((release) => [release, "shared"] as const),
  ["0.1.0", "confidential"],
  ...sized([], [["0.1.0", "isolated"]] as const), // a confidential mesh is isolated too
] as const)(
  "what %s has stored is there after an upgrade, and can be worked on with: %s",
  async (release, streams) => {
    const left = await openStore(meshes, release, "everything", async (old) => {
      const host = await old.host("host", "old");
      const written = await outcome(old.start("write"), "written");
      await host.kill("SIGTERM");
      return written;
    });
    if (streams === "confidential") await protect();
    if (streams !== "shared") await isolate();

    await using after = await startHost(meshes, "host", "new", "archive");
    const seen = JSON.parse(await outcome(start(meshes, "read", left), "seen"));
    expect(after.stderr()).toBe("");
    expect(seen).toEqual({
      result: { by: "old", receipt: "receipt a", day: "2026-12-19T12:00:00.000Z" },
      "equal key": true,
      "dead letter": ["no such order", "Error: no such order"],
      queued: "kept this",
      later: "kept later",
      fills: [3, 4],
      account: 250,
      "repeated command": 200,
      "account after it": 250,
      journal: [1, 2, 3],
      projection: 10,
      state: { share: 0.25, since: "2026-12-19T12:00:00.000Z" },
      bucket: { text: "kept", at: "2026-12-19T12:00:00.000Z" },
      "token rises": true,
      file: "let sum;\n",
      bytes: [137, 80, 78, 71],
      commits: ["rename sum", "add a logo", "rename total", "begin the cart"],
      "run over": "no",
      "run that waited": ["completed", ["written in waits", "closed with yes"], ["A draft"]],
      "next run": "waiting",
    });
  },
  180_000,
);
