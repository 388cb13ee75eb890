import { readFileSync, readdirSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";

/** The templates, each with its description. */
export const TEMPLATES = {
  desk: "a support assistant with a chat page, and agents that resolve tickets",
  minimal: "one agent that answers",
  pipeline: "prices on a topic, a strategy, positions as entities",
  python: "an agent in Python that answers tickets, and refunds after an approval",
  research: "a lead that sends researchers out, chats meanwhile, and reports with sources",
  tickets: "agents that subscribe to tickets, ask a model, and outlast kills and outages",
};

/** The packages of the chat page. Its server bundles it when it starts, so production needs them too. */
export const PAGE_PACKAGES = {
  dependencies: {
    "@ai-sdk/react": "^4.0.217",
    ai: "^7.1.30",
    react: "^19.3.1",
    "react-dom": "^19.3.1",
    "react-markdown": "^10.1.1",
    "remark-gfm": "^4.0.1",
    rolldown: "^1.6.0",
    "use-stick-to-bottom": "^1.1.6",
  },
  devDependencies: {
    "@types/react": "^19.3.5",
    "@types/react-dom": "^19.3.0",
  },
};

/** True if a project has the chat page. */
export function hasPage(files: ReadonlyMap<string, string>): boolean {
  return files.has(join("page", "index.html"));
}

const NEEDS_MODEL = "profiles: [chat] # the assistant needs PLEXUS_LLM_MODEL and a key";
const NOT_SCRAPED = "networks: [default] # it hosts nothing, so it serves no metrics";

const PYTHON_RULE =
  "- The agent and its contracts are in `service/desk.py`: read `node_modules/plexus/docs/guides/outside-events.md` first. After a change of a contract, write `service/desk.json` again as `README.md` says, and extend the role in `roles.ts`.";

/** Extra lines for some agents' services in compose.yaml, by `agent` or `template/agent`. */
const SETTINGS: Readonly<Record<string, readonly string[]>> = {
  support: [NEEDS_MODEL],
  team: [NEEDS_MODEL],
  chat: [
    NEEDS_MODEL,
    NOT_SCRAPED,
    'environment: { PLEXUS_SERVERS: "nats://nats:4222", CHAT_HOST: 0.0.0.0, CHAT_PORT: "4300" }',
    'ports: ["127.0.0.1:${CHAT_PORT:-4300}:4300"] # it asks for no login: publish it no further',
  ],
  "pipeline/feed": [NOT_SCRAPED],
  "python/desk": [
    'environment: { <<: *environment, ALLOW_STAND_IN: "1" } # remove this line in production',
  ],
  "tickets/customer": ["deploy: { replicas: 2 }"],
  "tickets/triage": [
    "deploy: { replicas: 3 }",
    'environment: { <<: *environment, ALLOW_STAND_IN: "1" } # remove this line in production',
  ],
};

/** The texts of a new project, by path. @param own the folder of the package `plexus` */
export function templateFiles(own: string, name: string): Map<string, string> {
  const templates = join(own, "dist", "templates");
  const files = new Map([
    ...read(join(templates, "common")),
    ...(name === "research" ? chatOfDesk(templates) : []),
    ...read(join(templates, name)),
  ]);
  if (name === "python") completePython(files, templates);
  files.set("first-process.mjs", readFileSync(join(own, "deploy/image/first-process.mjs"), "utf8"));
  files.set("plexus-rules.yml", readFileSync(join(own, "deploy/monitoring/rules.yml"), "utf8"));
  const agents = [...files.keys()].filter((path) => dirname(path) === "agents").toSorted();
  const services = agents.map((path) => serviceOf(name, basename(path, ".ts"), path));
  return files.set("compose.yaml", files.get("compose.yaml") + services.join(""));
}

/** Derives the chat page and its server for the template `research` from the template `desk`, without the files for `desk`'s tools. */
function chatOfDesk(templates: string): [string, string][] {
  return read(join(templates, "desk"))
    .filter(([path]) => /^page\/|^agents\/chat/.test(path) && !/parcel|pick-day/.test(path))
    .map(([path, text]) => [
      path,
      text
        .replace(/\bsupport\b/g, "lead")
        .replace(/\bSupport\b/g, "Research")
        .replace('<Icon name="parcel"', '<Icon name="file"'),
    ]);
}

/** Adds what the template `python` shares with `tickets`, and its agent, which has no module. */
function completePython(files: Map<string, string>, templates: string): void {
  for (const [path, text] of read(join(templates, "tickets")))
    if (dirname(path) === "production" && !files.has(path)) files.set(path, text);
  files.delete(join("test", "start-mesh.ts")); // it starts no command
  const desk = serviceOf("python", "desk", "node_modules/.bin/plexus, run, desk");
  files.set("compose.yaml", files.get("compose.yaml") + desk);
  files.set("AGENTS.md", files.get("AGENTS.md")!.replace(/^- To add an agent.*/m, PYTHON_RULE));
}

function serviceOf(template: string, name: string, command: string): string {
  const settings = SETTINGS[`${template}/${name}`] ?? SETTINGS[name] ?? [];
  const lines = ["<<: *agent", `command: [${command}]`, ...settings];
  return `\n  ${name}:\n${lines.map((line) => `    ${line}\n`).join("")}`;
}

/** The commands that a project's README suggests for the second terminal. */
export function firstCommands(files: ReadonlyMap<string, string>): string[] {
  return files.get("README.md")?.match(/^[a-z ]+ plexus .*/gm) ?? [];
}

/** Reads a template's files. `_gitignore` becomes `.gitignore`, because npm does not pack a file of that name. */
function read(folder: string): [string, string][] {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name))
    .map((path) => [relative(folder, path).replace(/^_/, "."), readFileSync(path, "utf8")]);
}
