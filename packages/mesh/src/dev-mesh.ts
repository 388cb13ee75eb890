import { mkdirSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { ifReadable } from "./base/expected-errors.ts";
import { fromEnvironment } from "./base/environment.ts";
import type { ConnectOptions } from "./connect-options.ts";
import { withEnvironment } from "./transport/connection/options.ts";

/** The connection settings of a running `plexus dev`. They contain no secrets. */
export interface DevMesh {
  readonly servers: string;
  readonly mesh: string;
  readonly domain?: string;
  /** With `--secure`: the path of a credentials file, for processes that have no credentials of their own. */
  readonly creds?: string;
  /** Whether the processes of this mesh record traces. */
  readonly traces?: boolean;
}

interface Notice extends DevMesh {
  readonly pid: number;
  readonly birth: string;
  readonly since: number;
}

const DEV_FOLDER = join(".plexus", "dev");
const NOTICE = /^running-\d+\.json$/;
const START_TIME = 19; // index of `starttime` among the fields after the process name in /proc/<pid>/stat

/** Writes a file through which processes in `folder` and its subfolders find the mesh, as long as this process is alive. */
export function announceDevMesh(folder: string, where: DevMesh): Disposable {
  const { pid } = process;
  const file = join(folder, DEV_FOLDER, `running-${pid}.json`);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(join(folder, DEV_FOLDER, ".gitignore"), "*\n");
  const notice: Notice = { ...where, pid, birth: birthOf(pid), since: Date.now() };
  writeFileSync(file, JSON.stringify(notice), { mode: 0o600 });
  return { [Symbol.dispose]: () => rmSync(file, { force: true }) };
}

/** Finds the `plexus dev` of the working directory or of its nearest ancestor. If a folder has several, returns the oldest. */
export function findDevMesh(): DevMesh | undefined {
  let folder = ifReadable(() => process.cwd());
  while (folder !== undefined) {
    const devFolder = join(folder, DEV_FOLDER);
    const [first] = (ifReadable(() => readdirSync(devFolder)) ?? [])
      .filter((name) => NOTICE.test(name))
      .flatMap((name) => ifReadable(() => readLive(join(devFolder, name))) ?? [])
      .toSorted((a, b) => a.since - b.since);
    if (first !== undefined) return first;
    folder = folder === dirname(folder) ? undefined : dirname(folder);
  }
  return undefined;
}

/** Fills the options in from the project's running `plexus dev`, unless the options or PLEXUS_SERVERS already name servers. */
export function withDevMesh(options: ConnectOptions): ConnectOptions {
  const named = options.servers ?? fromEnvironment("PLEXUS_SERVERS");
  const dev = named === undefined ? findDevMesh() : undefined;
  if (dev === undefined) return options;
  const { user, token, creds, nkey, authenticator } = withEnvironment(options);
  const hasLogin = (user ?? token ?? creds ?? nkey ?? authenticator) !== undefined;
  return {
    ...(dev.traces && !fromEnvironment("PLEXUS_TRACES") && { traces: { store: true } }),
    ...options,
    ...(dev.creds && !hasLogin && { creds: dev.creds }),
    servers: dev.servers,
    mesh: options.mesh ?? fromEnvironment("PLEXUS_MESH") ?? dev.mesh,
    domain: options.domain ?? fromEnvironment("PLEXUS_DOMAIN") ?? dev.domain ?? "",
  };
}

/** Ignores a file of another user (in /tmp, say) or of a killed process: neither may decide where this process connects. */
function readLive(file: string): Notice | undefined {
  if (process.getuid && statSync(file).uid !== process.getuid()) return undefined;
  const notice = JSON.parse(readFileSync(file, "utf8")) as Notice;
  if (notice.pid <= 0) return undefined; // kill() would address a process group
  process.kill(notice.pid, 0); // throws if the process has exited
  return notice.birth === birthOf(notice.pid) ? notice : undefined;
}

/** Returns the start time of a process, which detects a reused pid. Empty on systems without /proc. */
function birthOf(pid: number): string {
  const stat = ifReadable(() => readFileSync(`/proc/${pid}/stat`, "utf8")) ?? "";
  return stat.slice(stat.lastIndexOf(")") + 2).split(" ")[START_TIME] ?? "";
}
