import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rename, rm } from "node:fs/promises";
import { delimiter, join } from "node:path";
import { promisify } from "node:util";

const CACHE = join(import.meta.dirname, "..", "..", "node_modules", ".cache", "prometheus");

function onPath(program: string): string | undefined {
  const folders = (process.env["PATH"] ?? "").split(delimiter);
  return folders.map((folder) => join(folder, program)).find((file) => existsSync(file));
}

export const hasPrometheus = ["prometheus", "apt-get"].some(onPath);

/** A program of the Prometheus on PATH, else of Debian's, which is unpacked once and not installed. */
export async function prometheusProgram(name: "prometheus" | "promtool"): Promise<string> {
  const file = onPath(name) ?? join(CACHE, name);
  if (existsSync(file)) return file;
  await mkdir(CACHE, { recursive: true });
  const cwd = await mkdtemp(join(CACHE, "unpacking-"));
  try {
    // Newer releases of Debian have promtool in a package of its own.
    const unpack = 'apt-get download "$0" && dpkg -x "$0"_*.deb .';
    for (const program of ["prometheus", "promtool"]) {
      const unpacked = join(cwd, "usr", "bin", program);
      if (!existsSync(unpacked)) await promisify(execFile)("sh", ["-c", unpack, program], { cwd });
      await rename(unpacked, join(CACHE, program));
    }
    return file;
  } finally {
    await rm(cwd, { recursive: true });
  }
}
