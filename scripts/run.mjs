import { join } from "node:path";
import { dieWithParent, root, run } from "./child.mjs";
import { main } from "./main.mjs";
import { prepare, prepareCommand, prepareSources } from "./prepare.mjs";
import { say } from "./say.mjs";

/* `node scripts/run.mjs <command> ARGS`: sets up what is missing, then runs the command. */

const cli = join(root, "dist", "lib", "plexus.js");
const chaos = join(root, "test", "chaos", "main.ts");
const bench = join(root, "test", "bench", "main.ts");
const release = join(root, "scripts", "release.mjs");
const docs = join(root, "site", "main.ts");

const commands = {
  test: async (_, args) => (await import("./test.mjs")).test(args),
  check: async (tools, args) => (await import("./test.mjs")).check(tools, args),
  demo: (tools, args) => script(tools, [cli, "demo", ...args]),
  plexus: (tools, args) => script(tools, [cli, ...args]),
  bench: (tools, args) => script(tools, [bench, ...args]),
  release: (tools, args) => script(tools, [release, ...args]),
  docs: (tools, args) => script(tools, [docs, ...args]),
  chaos: async (tools, args) => {
    const campaigns = () => script(tools, ["--conditions=plexus-source", chaos, ...args]);
    const names = args.filter((arg) => /^[a-z]|^--help/.test(arg));
    const runsTests = names.length === 0 || names.includes("tests");
    const needsEngine = ["autoscale", "week-secured", "trading"].some((one) => names.includes(one));
    const conda = await import("./conda.mjs");
    if (runsTests || names.some((name) => name.startsWith("python")))
      await conda.providePythonService();
    if (runsTests || names.includes("python-llama")) await conda.provideLlama();
    if (!runsTests && !needsEngine) return campaigns();
    const { planSystem } = await import("./system.mjs");
    const system = await planSystem((need) => runsTests || need === "containers");
    return system.provide(campaigns);
  },
};

/** The commands that need less than {@link prepare} sets up, or do that themselves. */
const preparations = {
  test: () => undefined,
  plexus: prepareCommand,
  check: prepareSources,
  docs: (args) => (args.includes("screenshots") ? prepare() : prepareSources()),
};

async function script({ node, env }, args) {
  // In the folder where npm was called, so that file arguments mean what they say.
  const cwd = process.env.INIT_CWD ?? process.cwd();
  const { code } = await run(node, [...dieWithParent, ...args], { cwd, env });
  return code;
}

const [name = "", ...args] = process.argv.slice(2);
await main(async () => {
  if (!Object.hasOwn(commands, name)) {
    say(`usage: node scripts/run.mjs ${Object.keys(commands).join("|")} [arguments]`);
    return 2;
  }
  return commands[name](await (preparations[name] ?? prepare)(args), args);
});
