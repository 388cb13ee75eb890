import { execFile } from "node:child_process";
import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { okOrWarn, type Check } from "./check.ts";

const FEW_FILES = 4_096;
const FEW_PROCESSES = 1_024;

/** Checks Node.js, the build, and the limits of this machine. */
export async function machineChecks(): Promise<Check[]> {
  // main.ts has already refused a Node.js that is too old.
  const node: Check = { check: "Node.js", status: "ok", detail: process.versions.node };
  return [node, buildCheck(), ...(await limitChecks())];
}

/** Warns if the build is older than its sources, and so runs stale code. */
function buildCheck(): Check {
  const here = fileURLToPath(import.meta.url);
  if (here.endsWith(".ts"))
    return { check: "build", status: "ok", detail: "runs from its sources" };
  if (!here.endsWith("machine.js")) return { check: "build", status: "ok", detail: "bundled" };
  const packages = fileURLToPath(new URL("../../..", import.meta.url));
  const stale = packagesIn(packages).filter((name) => {
    const built = newest(join(packages, name, "dist"), ".js");
    return built > 0 && newest(join(packages, name, "src"), ".ts") > built;
  });
  return stale.length === 0
    ? { check: "build", status: "ok", detail: "up to date" }
    : {
        check: "build",
        status: "warn",
        detail: `older than its sources: ${stale.join(", ")}`,
        remedy: "npm run build",
      };
}

/** The folders that may hold a package: those in `packages` and in its `examples`. */
function packagesIn(packages: string): string[] {
  const examples = join(packages, "examples");
  const applications = existsSync(examples) ? readdirSync(examples) : [];
  return [...readdirSync(packages), ...applications.map((name) => join("examples", name))];
}

/** Modification time of the newest file with this ending, tests left out; 0 when there is none. */
function newest(folder: string, ending: string): number {
  try {
    return Math.max(
      0,
      ...readdirSync(folder, { recursive: true, encoding: "utf8" })
        .filter((name) => name.endsWith(ending) && !name.includes(".test."))
        .map((name) => statSync(join(folder, name)).mtimeMs),
    );
  } catch {
    return 0; // installed from npm: there are no sources
  }
}

/** Reads a limit with the shell's `ulimit`, or NaN on failure. dash uses -p where other shells use -u. */
async function ulimit(flags: string): Promise<number> {
  try {
    const { stdout } = await promisify(execFile)("/bin/sh", ["-c", `ulimit ${flags}`]);
    return stdout.trim() === "unlimited" ? Infinity : Number(stdout.trim());
  } catch {
    return Number.NaN;
  }
}

/** Checks the limits on files and processes. An agent holds few files, a broker one per connection, and a machine may run many agents. */
async function limitChecks(): Promise<Check[]> {
  const [files, processes] = await Promise.all([ulimit("-n"), ulimit("-u || ulimit -p")]);
  return [
    judge("open files", files, FEW_FILES, "ulimit -n 65536 (or LimitNOFILE= of the service)"),
    judge("processes", processes, FEW_PROCESSES, "ulimit -u 4096 (or TasksMax= of the service)"),
  ];
}

function judge(check: string, limit: number, few: number, remedy: string): Check {
  if (Number.isNaN(limit))
    return { check, status: "unknown", detail: "the shell does not tell the limit" };
  const detail = limit === Infinity ? "no limit" : `at most ${limit} per process or user`;
  return okOrWarn(check, limit >= few, detail, remedy);
}
