import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { pathToFileURL } from "node:url";
import { Interrupted, dieWithParent, root, run } from "./child.mjs";
import { install } from "./install.mjs";
import { locked } from "./lock.mjs";
import { Failure, say, seconds } from "./say.mjs";
import { isBuilt, noteBuilt, sourceStamp } from "./stamp.mjs";

const bin = join(root, "node_modules", ".bin");

/**
 * Installs, builds and finds the broker, as far as that is missing: everything that a clone needs before something can run.
 * Runs without any package; costs about a second when there is nothing to do.
 * @returns {Promise<{ node: string, env: NodeJS.ProcessEnv }>} the Node to run things on, and their environment
 */
export function prepare() {
  return installed(async (found) => {
    await build(found);
    await findBroker(found);
  });
}

/** {@link prepare} for what runs the sources and needs no broker: it only installs. */
export function prepareSources() {
  return installed();
}

/** Installs, then does `more`, while no other process sets anything up. */
async function installed(more) {
  return locked(join(root, ".cache", "setup.lock"), async () => {
    await install();
    const found = tools();
    await more?.(found);
    return found;
  });
}

/** {@link prepare} for the command line, which finds a broker by itself: no program is started if nothing has changed. */
export async function prepareCommand() {
  return isBuilt() ? tools() : prepare();
}

/** The Node to run things on, and their environment. */
export function tools() {
  return {
    node: process.execPath,
    env: { ...process.env, PATH: `${bin}${delimiter}${process.env.PATH ?? ""}` },
  };
}

/** Compiles the packages in one run, which reads the declarations of their libraries once, then bundles them. */
export async function build({ node, env }) {
  const stamp = sourceStamp();
  const startedMs = performance.now();
  const fresh = !existsSync(join(root, "packages", "cli", "dist", "main.js"));
  if (fresh) say("building");
  const { code, output } = await run("turbo", ["run", "compile", "--output-logs=errors-only"], {
    cwd: root,
    env: { GOGC: "400", ...env, TURBO_TELEMETRY_DISABLED: "1", TURBO_NO_UPDATE_NOTIFIER: "1" },
    capture: true,
  });
  if (code !== 0) throw new Failure(`the build failed:\n${output.trim()}`);
  if (!isBuilt()) {
    const bundler = join(root, "packages", "bundle", "dist", "build", "main.js");
    const bundled = await run(node, [bundler], { cwd: root, env, capture: true });
    if (bundled.code !== 0) throw new Failure(`the bundle failed:\n${bundled.output.trim()}`);
    noteBuilt(stamp);
  }
  if (fresh || !output.includes("FULL TURBO")) say(`built in ${seconds(startedMs)}`);
}

/** Finds a nats-server, or fetches one in place of a missing or outdated one; the packages that were just built know how. */
async function findBroker({ node, env }) {
  const library = pathToFileURL(join(root, "packages", "local", "dist", "index.js"));
  const script = `
    import { findBroker } from ${JSON.stringify(library.href)};
    await findBroker().catch((error) => {
      console.error(error.message);
      process.exitCode = 1;
    });`;
  const args = [...dieWithParent, "--input-type=module", "--eval", script];
  const { code } = await run(node, args, { cwd: root, env });
  if (code > 128) throw new Interrupted(code);
  if (code !== 0) throw new Failure("there is no nats-server to run on");
}
