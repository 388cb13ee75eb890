import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { root, run } from "./child.mjs";
import { findOnPath } from "./debian.mjs";
import { say } from "./say.mjs";

/** Helm for the chart's tests. test/distribution/chart/helm.ts looks for it. */
export function provideHelm() {
  if (findOnPath("helm")) return undefined;
  return provide("test/distribution/chart", "helm", "PLEXUS_HELM", "helm", ["kubernetes-helm"]);
}

/** llama.cpp's server, in the version whose answers the tests know. test/interop/llama/server.ts looks for it. */
export function provideLlama() {
  const spec = "llama.cpp=9222=cpu*";
  return provide("test/interop/llama", "llama-server", "PLEXUS_LLAMA_SERVER", "llama", [spec]);
}

/** PostgreSQL with pgvector, for the recipes for claims and retrieval. test/support/postgres.ts looks for it. */
export function providePostgres() {
  const specs = ["postgresql", "pgvector"];
  return provide(
    "test/interop/recipes/{claims,retrieval}",
    "postgres",
    "PLEXUS_POSTGRES_BIN",
    "postgres",
    specs,
  );
}

/** Python for the manual's Python program. pip adds the NATS client. */
export function providePython() {
  const pip = ["-m", "pip", "install", "nats-py>=2,<3"];
  return provide(
    "test/interop/recipes/python",
    "python",
    "PLEXUS_PYTHON",
    "python",
    ["python", "pip"],
    pip,
  );
}

/** Python with what packages/python and the template `python` need, and LangGraph. test/support/python.ts looks for it. */
export function providePythonService() {
  const specs = ["python=3.12", "fastapi", "uvicorn", "openai=2", "httpx", "langgraph=1"];
  specs.push("langchain-openai=1", "ruff=0.16", "mypy", "pytest", "hatchling");
  return provide("test/interop/python", "pytest", "PLEXUS_SERVICE_PYTHON", "python-service", specs);
}

/**
 * Installs packages of conda-forge into a folder of `.cache`, unless the program is there or the variable names one.
 * @param {string[]} [setup] arguments with which the program runs once, to complete the installation
 * @returns {Promise<string | undefined>} what becomes of the tests, if the program is missing
 */
async function provide(tests, program, variable, folder, specs, setup) {
  const prefix = join(root, ".cache", folder);
  if (process.env[variable] || existsSync(join(prefix, "bin", program))) return undefined;
  const micromamba = findOnPath("micromamba");
  if (micromamba !== undefined) {
    say(`installing ${specs.join(" and ")}`);
    rmSync(prefix, { recursive: true, force: true }); // what an interrupted attempt has left
    const args = ["create", "-y", "-p", prefix, "-c", "conda-forge", ...specs];
    let result = await run(micromamba, args, { capture: true });
    if (result.code === 0 && setup)
      result = await run(join(prefix, "bin", program), setup, { capture: true });
    if (result.code === 0) return undefined;
    rmSync(prefix, { recursive: true, force: true });
    say(`installing into ${prefix} failed:\n${result.output.trim()}`);
  }
  const outcome = process.env.CI === "true" && !setup ? "CI=true fails" : "skipping";
  const lack = `${outcome} ${tests}, for lack of ${program}: put micromamba on PATH, or set ${variable}`;
  say(lack);
  return lack;
}
