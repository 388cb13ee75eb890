import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { copyFile, mkdir, mkdtemp, realpath, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { findBroker } from "@plexus/testing";

/** Names of the images that the tests run. */
export interface Images {
  /** Of the repository's own Dockerfile. */
  readonly plexus: string;
  /** The same with `GATEWAY=1`. */
  readonly gateway: string;
  readonly nats: string;
  /** What the Plexus image stands on. */
  readonly base: string;
}

const run = promisify(execFile);
const root = join(import.meta.dirname, "..", "..", "..");
/** Clones of the repository that share an engine must not share images. */
const clone = createHash("sha256").update(root).digest("hex").slice(0, 8);

export const IMAGES: Images = {
  plexus: `plexus-test:${clone}`,
  gateway: `plexus-test:${clone}-gateway`,
  nats: `plexus-test-nats:${clone}`,
  base: `plexus-test-base:${clone}`,
};

/**
 * Builds the images without a network: what they stand on is made of this machine's Node.js and nats-server and the libraries that
 * these load, instead of an official image.
 */
export async function buildImages(): Promise<void> {
  const { plexus, gateway, base } = await buildBases();
  await build(plexus, root, "deploy/Dockerfile", { BASE: base });
  await build(gateway, root, "deploy/Dockerfile", { BASE: base, GATEWAY: "1" });
}

/** All but the images of Plexus, which take longest. */
export async function buildBases(): Promise<Images> {
  const broker = await findBroker();
  // The official image on Alpine, which compose.yaml names, has a wget, too.
  const programs = { "nats-server": broker.path, wget: await which("wget") };
  await Promise.all([
    buildRoot(IMAGES.base, { node: process.execPath }, []),
    buildRoot(IMAGES.nats, programs, ['ENTRYPOINT ["nats-server"]']),
  ]);
  return IMAGES;
}

/** Builds an image that holds nothing but these programs (name → file), their libraries, `files` (path → file) and a user `node`. */
export async function buildRoot(
  image: string,
  programs: Readonly<Record<string, string>>,
  instructions: readonly string[],
  files: Readonly<Record<string, string>> = {},
): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), "plexus-image-"));
  try {
    const add = async (path: string, from: string): Promise<void> => {
      const to = join(folder, "root", path);
      await mkdir(dirname(to), { recursive: true });
      await copyFile(await realpath(from), to);
    };
    for (const [program, file] of Object.entries(programs)) {
      await add(`/usr/local/bin/${program}`, file);
      for (const library of await librariesOf(file)) await add(library, library);
    }
    for (const [path, file] of Object.entries(files)) await add(path, file);
    await mkdir(join(folder, "root", "etc"));
    await mkdir(join(folder, "root", "tmp"));
    await writeFile(join(folder, "root/etc/passwd"), "root:x:0:0::/:/\nnode:x:1000:1000::/tmp:/\n");
    await writeFile(join(folder, "root/etc/group"), "root:x:0:\nnode:x:1000:\n");
    const lines = ["FROM scratch", "COPY root /", "ENV PATH=/usr/local/bin", ...instructions];
    await writeFile(join(folder, "Dockerfile"), lines.join("\n"));
    await build(image, folder, "Dockerfile");
  } finally {
    await rm(folder, { recursive: true });
  }
}

/** Builds an image, all over if nothing of it is cached. */
export async function build(
  image: string,
  context: string,
  dockerfile: string,
  args: Record<string, string> = {},
): Promise<void> {
  // The command packs a large context with a fraction of the work of testcontainers. Its classic builder always sees local images.
  const env = { ...process.env, DOCKER_BUILDKIT: "0" };
  const options = Object.entries(args).map(([name, value]) => `--build-arg=${name}=${value}`);
  const command = [
    "build",
    "--quiet",
    "--force-rm",
    "--tag",
    image,
    "--file",
    dockerfile,
    ...options,
    ".",
  ];
  await run("nice", ["docker", ...command], { cwd: context, env }); // other tests may run meanwhile
}

/** What the loader would load: lines such as `libm.so.6 => /lib/x86_64-linux-gnu/libm.so.6 (0x…)`. None for a static program. */
async function librariesOf(file: string): Promise<string[]> {
  const { stdout } = await run("ldd", [file]).catch(() => ({ stdout: "" }));
  return [...new Set(stdout.match(/\/\S+(?= \(0x)/g))];
}

export async function which(program: string): Promise<string> {
  try {
    return (await run("sh", ["-c", `command -v ${program}`])).stdout.trim();
  } catch {
    throw new Error(`There is no ${program} on PATH. Install it.`);
  }
}
