import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";

let folder: string | undefined;

/** False without strace, and where a process may not trace another. */
export function canDelayFlushes(): boolean {
  return spawnSync(withFlushDelay("true", 1)).status === 0;
}

/**
 * Returns a launcher that runs a program with each flush delayed, as on a network volume. It uses
 * strace, because a Go program makes its system calls without the C library.
 */
export function withFlushDelay(program: string, ms: number): string {
  if (folder === undefined) {
    const made = (folder = mkdtempSync(join(tmpdir(), "plexus-delay-")));
    process.once("exit", () => rmSync(made, { recursive: true }));
  }
  const calls = "fsync,fdatasync";
  const command = [
    "exec strace --follow-forks --output=/dev/null",
    "--daemonize", // the program keeps the launcher's pid
    "--seccomp-bpf", // other system calls run at full speed
    `--trace=${calls} --inject=${calls}:delay_enter=${ms}ms`,
    `'${program.replaceAll("'", `'\\''`)}' "$@"`,
  ];
  const launcher = join(mkdtempSync(join(folder, `${ms}ms-`)), basename(program));
  writeFileSync(launcher, `#!/bin/sh\n${command.join(" ")}\n`, { mode: 0o755 });
  return launcher;
}
