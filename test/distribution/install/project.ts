import { execFile } from "node:child_process";
import { hash } from "node:crypto";
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";

export const root = join(import.meta.dirname, "..", "..", "..");

/** A folder with this Node.js. One within node_modules does not count for `plexus init`, which would fetch another. */
function folderOfNode(): string {
  const folder = join(root, ".cache", "bin", hash("sha256", process.execPath).slice(0, 8));
  mkdirSync(folder, { recursive: true });
  try {
    symlinkSync(process.execPath, join(folder, "node"));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
  }
  return folder;
}

/** As in a user's shell, with a current Node.js: nothing of npm's own run, and no tool of the repository. */
export const env = {
  ...Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) =>
        !/^(npm_(package|lifecycle|config_local|config_loglevel)|INIT_CWD|VITEST)/.test(name),
    ),
  ),
  PATH: [
    folderOfNode(),
    dirname(process.execPath),
    ...process.env["PATH"]!.split(delimiter).filter((one) => !one.includes("node_modules")),
  ].join(delimiter),
  npm_config_prefer_offline: "true",
  npm_config_audit: "false",
  NEXT_TELEMETRY_DISABLED: "1",
  NO_COLOR: "1",
};

/** A user's folder outside of the repository. */
export class Project implements Disposable {
  readonly folder = mkdtempSync(join(tmpdir(), "plexus-project-"));

  /** Runs a command there. Rejects with its output if it fails. */
  run(program: string, ...args: string[]): Promise<string> {
    return new Promise((resolve, reject) => {
      execFile(program, args, { cwd: this.folder, env }, (error, stdout) => {
        if (error) reject(new Error(`${error.message}\n${stdout}`));
        else resolve(stdout);
      });
    });
  }

  /** The command of the repository's own build. */
  init(...args: string[]): Promise<string> {
    return this.run("node", join(root, "dist", "lib", "plexus.js"), "init", ...args);
  }

  /** Packs a copy of the package here, and returns the tarball. In the repository, npm would build again while other tests run the build. */
  async pack(): Promise<string> {
    // Git ignores dist, and npm must not.
    for (const name of ["package.json", ".gitignore", "dist", "docs"])
      cpSync(join(root, name), this.path("packed", name), { recursive: true });
    await this.run("npm", "pkg", "delete", "scripts", "--prefix", "packed");
    return this.path((await this.run("npm", "pack", "./packed", "--silent")).trim());
  }

  path(...names: string[]): string {
    return join(this.folder, ...names);
  }

  write(name: string, text: string): void {
    mkdirSync(dirname(this.path(name)), { recursive: true });
    writeFileSync(this.path(name), text);
  }

  [Symbol.dispose](): void {
    rmSync(this.folder, { recursive: true, force: true });
  }
}
