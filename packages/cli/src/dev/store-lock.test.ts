import { mkdtempDisposable, symlink, writeFile } from "node:fs/promises";
import { readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { startProcess } from "../../../../test/support/processes.ts";
import { PID_FILE, lockStore } from "./store-lock.ts";

const stat = (of: number | undefined) => () => readFileSync(`/proc/${of}/stat`, "utf8");

test.skipIf(process.platform !== "linux")(
  "a store is free when its broker has ended, even if no process has collected its exit code",
  async () => {
    await using folder = await mkdtempDisposable(join(tmpdir(), "plexus-store-"));
    await symlink("/bin/sh", join(folder.path, "nats-server"));
    // The shell becomes `sleep`, which never asks what has become of its child.
    const script = "./nats-server -c 'kill -STOP $$' & echo $!; exec sleep 600";
    await using parent = startProcess(["sh", "-c", script], { cwd: folder.path });
    const pid = Number(await parent.waitForLine(/^\d+$/));
    await expect.poll(stat(parent.pid)).toContain("(sleep)");
    await expect.poll(stat(pid)).toContain("(nats-server) T");
    process.kill(pid, "SIGKILL");
    await writeFile(join(folder.path, PID_FILE), String(pid));
    using lock = await lockStore(folder.path);
    expect(lock).toBeDefined();
    expect(stat(pid)()).toContain("(nats-server) Z");
  },
);
