import { cpSync, mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { spawnNode, startBroker } from "@plexus/testing";
import { PAGE_PACKAGES } from "../../../packages/cli/src/init/template.ts";
import { Project, root } from "./project.ts";

/** Runs the chat of the template `desk` on the sources of Plexus, with only the packages that `plexus init` installs. */
export async function startDesk(
  agents = ["support", "triage"],
  files: Readonly<Record<string, string>> = {},
) {
  await using stack = new AsyncDisposableStack();
  const project = stack.use(new Project());
  const link = (name: string, target: string) => {
    mkdirSync(dirname(project.path("node_modules", name)), { recursive: true });
    symlinkSync(join(root, target), project.path("node_modules", name));
  };
  for (const name of ["common", "desk"])
    cpSync(join(root, "packages/bundle/templates", name), project.folder, { recursive: true });
  for (const name of ["zod", ...Object.keys(PAGE_PACKAGES.dependencies)])
    link(name, `node_modules/${name}`);
  link("plexus/src", "packages/bundle/src");
  link("plexus/web", "packages/assistant/src/web"); // the bundler would take @plexus/assistant from its build
  const exports = {
    ".": "./src/index.ts",
    "./assistant": "./src/assistant.ts",
    "./assistant/browser": "./web/follow-chat.ts",
  };
  project.write("node_modules/plexus/package.json", JSON.stringify({ exports }));
  // The long answer then lasts until a test stops it, however slow the machine is.
  const rules = readFileSync(project.path("stand-in.ts"), "utf8");
  project.write("stand-in.ts", rules.replace("{LONG_ANSWER}", "{LONG_ANSWER.repeat(20)}"));
  project.write("package.json", '{"type":"module"}');
  for (const [path, text] of Object.entries(files)) project.write(path, text);

  const broker = stack.use(await startBroker());
  const start = (agent: string) => {
    const env = { PLEXUS_SERVERS: broker.url, PLEXUS_LLM_MODEL: undefined, CHAT_PORT: "0" };
    return stack.use(spawnNode(project.path("agents", `${agent}.ts`), { env }));
  };
  const [chat] = ["chat", ...agents].map(start);
  const [url] = /http\S+/.exec(await chat!.waitForLine("listening", 90_000))!;
  return Object.assign(stack.move(), { url, servers: broker.url });
}
