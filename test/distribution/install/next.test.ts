import { once } from "node:events";
import { readFileSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { assistant, conversation, serve } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import { connect } from "@plexus/mesh";
import { startBroker, startModelServer } from "@plexus/testing";
import { expect, it, onTestFinished } from "vitest";
import { z } from "zod";
import { pace } from "../../features/assistant/browser/paced-model.ts";
import { noBrowser, openBrowser } from "../../features/console/support.ts";
import { call, say } from "../../support/chat-page.ts";
import { freePort } from "../../support/free-port.ts";
import { silent } from "../../support/mesh.ts";
import { startProcess } from "../../support/processes.ts";
import { Project, env, root } from "./project.ts";

const NEXT = "16.5.3";
const WAIT = { timeout: 60_000, interval: 100 };
/** Most platforms kill a server this long after SIGTERM. */
const GRACE_MS = 30_000;

const GUIDE = readFileSync(join(root, "docs", "guides", "chat-front-ends.md"), "utf8");
const ROUTE = /```ts\n(\/\/ chat-route\.ts[^]*?)```/.exec(GUIDE)![1]!;
/** The manual's route only declares the application's login. This import takes the place of that line. */
const LOGIN = 'import { sessionOf } from "../../../../login";';
const FILES = {
  "app/api/chat/[[...path]]/route.ts": ROUTE.replace(/^declare function sessionOf.*/m, LOGIN),
  "app/support.tsx": /```tsx\n([^]*?)```/.exec(GUIDE)![1]!,
  "app/page.tsx": `import { Support } from "./support";
    export default function Page() { return <Support id="order" />; }`,
  "app/layout.tsx": `export default function Layout({ children }: { children: React.ReactNode }) {
      return <html lang="en"><body>{children}</body></html>;
    }`,
  // A user is signed in while the file "session" exists.
  "login.ts": `import { existsSync } from "node:fs";
    export const sessionOf = async () => (existsSync("session") ? { user: "ada", tenant: "acme" } : null);`,
  "next.config.mjs": `export default { serverExternalPackages: ["plexus"] };`,
  "package.json": `{ "private": true, "type": "module" }`,
  session: "",
};

/** Installs the packed package beside Next.js, and builds the application while no broker runs. */
async function build(project: Project): Promise<void> {
  using tools = new Project();
  for (const [name, text] of Object.entries(FILES)) project.write(name, text);
  const ours = ["ai", "@ai-sdk/react", "react", "react-dom"].map((name) => {
    const { version } = createRequire(import.meta.url)(`${name}/package.json`) as Record<
      string,
      string
    >;
    return `${name}@${version}`;
  });
  const types = ["typescript@5.9", "@types/node@26", "@types/react@19"];
  await project.run("npm", "install", await tools.pack(), `next@${NEXT}`, ...ours, ...types);
  project.write(".env", `PLEXUS_SERVERS=nats://127.0.0.1:${await freePort()}`);
  await project.run("node", "node_modules/next/dist/bin/next", "build");
}

async function start(project: Project, port: number, servers: string) {
  const args = ["node_modules/next/dist/bin/next", "start", "-H", "127.0.0.1", "-p", String(port)];
  const server = startProcess([process.execPath, ...args], {
    cwd: project.folder,
    env: { ...env, PLEXUS_SERVERS: servers },
    stderr: 2,
  });
  const isUp = () =>
    fetch(`http://127.0.0.1:${port}`).then(
      ({ ok }) => ok,
      () => false,
    );
  onTestFinished(() => void server.kill());
  await expect.poll(isUp, WAIT).toBe(true);
  return {
    /** Rejects if the server is still there after the grace period. */
    async terminate(): Promise<void> {
      void server.kill("SIGTERM");
      await once(server.child, "exit", { signal: AbortSignal.timeout(GRACE_MS) });
    },
  };
}

it.skipIf(noBrowser)(
  "the manual's route and component, built by Next.js, approve after talking on, stop, log out and outlast SIGTERM",
  { timeout: 900_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    const project = stack.use(new Project());
    await build(project);

    const broker = stack.use(await startBroker());
    const provider = stack.use(await startModelServer());
    const paced = stack.use(await pace(provider.url));
    const mesh = stack.use(await connect({ servers: broker.url, log: silent, http: false }));
    let runs = 0;
    const tools = [
      tool("mail", { description: "Mails", input: z.object({}), approve: true, run: () => ++runs }),
    ];
    const price = { input: 1, output: 1 };
    const model = { model: "stub", baseUrl: paced.url, price, timeout: "10m" } as const;
    await serve(mesh, assistant("support", { model, tools, userApproves: ["mail"] }));
    const stored = conversation(mesh, "support", "order", { user: "ada", tenant: "acme" });

    const port = await freePort();
    let server = await start(project, port, broker.url);
    const { page } = stack.use(await openBrowser());
    const errors: Error[] = [];
    page.on("pageerror", (error) => errors.push(error));
    const following = () =>
      page.waitForResponse((one) => one.url().includes("/events") && one.ok());
    const lines: string[] = [];
    const shown = () => page.locator("main p, main [role=alert]").allTextContents();
    const shows = (...last: string[]) => expect.poll(shown, WAIT).toEqual([...lines, ...last]);
    const send = async (text: string) => {
      await page.getByLabel("Message").fill(text);
      await page.keyboard.press("Enter");
    };
    const stop = page.getByRole("button", { name: "Stop" });
    /** Asks for an answer that halts after two pieces, and returns them. */
    const begin = async (text: string, answer: string) => {
      const at = paced.answers.length;
      paced.allow(2);
      provider.next(say(answer));
      await send(text);
      await expect.poll(() => paced.answers[at]?.pieces.length, WAIT).toBe(2);
      const begun = paced.answers[at]!.pieces.join("");
      await shows(text, begun);
      return begun;
    };
    await Promise.all([following(), page.goto(`http://127.0.0.1:${port}`)]);

    // Approve after talking on.
    provider.next(call("mail"), say("Please confirm."), say("It goes to Bob."), say("It is sent."));
    await send("Send the mail.");
    await shows("Send the mail.", "Approve", "Please confirm.");
    await stop.waitFor({ state: "detached" });
    await send("Who gets it?");
    await shows("Send the mail.", "Approve", "Please confirm.", "Who gets it?", "It goes to Bob.");
    await page.getByRole("button", { name: "Approve" }).click();
    lines.push(
      "Send the mail.",
      "Please confirm.",
      "Who gets it?",
      "It goes to Bob.",
      "It is sent.",
    );
    await shows();
    expect(runs).toBe(1);

    // Stop. The note comes from the turn's end on the server.
    const begun = await begin("A story.", "Once upon a time there was a very long story.");
    await stop.click();
    lines.push("A story.", begun, "This answer was stopped.");
    await shows();
    await Promise.all([following(), page.reload()]);
    await shows();

    // Log out. The page learns of it by itself, and gets nothing that is written later.
    paced.allow(Infinity);
    rmSync(project.path("session"));
    await shows("Sign in to chat.");
    provider.next(say("Noted."));
    await stored.send("A secret.").result;
    await page.waitForResponse((one) => one.status() === 401);
    await shows("Sign in to chat.");
    project.write("session", "");
    lines.push("A secret.", "Noted.");
    await shows();

    // SIGTERM with an idle tab, and then in the middle of an answer, which the next server continues.
    await server.terminate();
    server = await start(project, port, broker.url);
    const poem = "Roses are red and violets are blue and this poem is whole.";
    await begin("A poem.", poem);
    await server.terminate();
    await start(project, port, broker.url);
    paced.allow(Infinity);
    await shows("A poem.", poem);
    expect(errors).toEqual([]);
  },
);
