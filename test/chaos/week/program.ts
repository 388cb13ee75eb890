import { mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { root, type Project } from "../../distribution/install/project.ts";

const page = readFileSync(join(root, "docs", "guides", "agent-with-tools.md"), "utf8");

/** The program of the guide "An agent with tools". */
export const PROGRAM = /```ts\n(.*?)```/s.exec(page)![1]!;

/** Unpacks the package into `app`, beside the program and a version whose events have a new field. */
export async function install(project: Project): Promise<void> {
  const folder = project.path("app", "node_modules", "plexus");
  mkdirSync(folder, { recursive: true });
  await project.run("tar", "xzf", await project.pack(), "--strip-components=1", "-C", folder);
  // The package's dependencies are those of the repository, so that no registry is needed.
  symlinkSync(join(root, "node_modules"), project.path("node_modules"));
  const next = PROGRAM.replace("text: z.string()", '$&, channel: z.string().default("mail")');
  if (next === PROGRAM) throw new Error("The guide's program has no field text any more.");
  project.write("app/package.json", '{ "type": "module" }');
  project.write("app/desk.ts", PROGRAM);
  project.write("app/next.ts", next);
}
