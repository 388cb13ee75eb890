import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { NotInstalled } from "../terminal/exit-codes.ts";
import { EXEC, callingManager, type ManagerName } from "../terminal/package-manager.ts";

/** The commands and settings with which a new project uses its package manager. */
export interface Manager {
  readonly name: ManagerName;
  /** Arguments that install the packages and write the lock file. */
  readonly install: readonly string[];
  /** The command that installs by the lock file, without development packages, in Node's official image. */
  readonly installInImage: readonly string[];
  /** The command that runs TypeScript's compiler without adding it to the project. */
  readonly tsc: string;
  /** The manager's configuration files, by path. */
  readonly files?: Readonly<Record<string, string>>;
}

const LOCK_FILES = [
  ["npm", "package-lock.json"],
  ["pnpm", "pnpm-lock.yaml"],
  ["yarn", "yarn.lock"],
  ["bun", "bun.lock"],
  ["bun", "bun.lockb"],
] as const;

const NPX_TSC = "npx --yes --package typescript tsc";

/**
 * Picks the package manager that has called this command. With npm or `npx`, another manager's lock file in the folder takes precedence.
 * @throws NotInstalled if the manager of the lock file does not run
 */
export function managerFor(folder: string): Manager {
  const caller = callingManager();
  if (caller && caller.name !== "npm") return describe(caller.name, caller.version);
  const [name, file] = LOCK_FILES.find(([, one]) => existsSync(join(folder, one))) ?? ["npm"];
  if (name === "npm") return describe(name, "");
  const { status, stdout } = spawnSync(name, ["--version"], { cwd: folder, encoding: "utf8" });
  if (status === 0) return describe(name, stdout.trim());
  throw new NotInstalled(`Nothing was written: ${folder} has ${file}, and ${name} does not run.`);
}

function describe(name: ManagerName, version: string): Manager {
  const fetched = ["npx", "--yes", `${name}@${version}`, "install", "--frozen-lockfile"];
  switch (name) {
    case "npm":
      return {
        name,
        install: ["install", "--prefix", ".", "--no-audit", "--no-fund", "--loglevel=error"],
        installInImage: ["npm", "ci", "--omit=dev"],
        tsc: NPX_TSC,
      };
    case "pnpm":
      return {
        name,
        install: ["install", "--no-frozen-lockfile"],
        installInImage: [...fetched, "--prod"],
        tsc: "pnpm --package=typescript dlx tsc",
      };
    case "bun":
      return {
        name,
        install: ["install"],
        installInImage: [...fetched, "--production"],
        tsc: "bunx --package typescript tsc",
      };
    default: // yarn
      if (version.startsWith("1.")) {
        return {
          name,
          install: ["install"],
          installInImage: [...fetched, "--production"],
          tsc: NPX_TSC,
        };
      }
      return {
        name,
        install: ["install", "--no-immutable"],
        installInImage: [
          "npx",
          "--yes",
          `--package=@yarnpkg/cli-dist@${version}`,
          "yarn",
          "workspaces",
          "focus",
          "--production",
        ],
        tsc: "yarn dlx --quiet --package typescript tsc",
        // Agents run as plain `node agent.ts`, which Plug'n'Play does not serve. The lock file marks the project's root.
        files: { ".yarnrc.yml": "nodeLinker: node-modules\n", "yarn.lock": "" },
      };
  }
}

/** Rewrites the npm commands in a template's text for another package manager. */
export function adaptToManager({ name, installInImage }: Manager, text: string): string {
  if (name === "npm") return text;
  return text
    .replace(/^RUN \["npm".*/m, `RUN ${JSON.stringify(installInImage).replaceAll('","', '", "')}`)
    .replaceAll("npm run dev -- ", "npm run dev ")
    .replace(/\bnpm test( {4}(?= +#))?/g, "npm run test") // `bun test` is Bun's own runner
    .replace(/\bnpm (run|install)\b/g, `${name} $1`)
    .replaceAll("npx plexus", `${EXEC[name]} plexus`);
}
