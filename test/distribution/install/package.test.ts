import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { build } from "esbuild";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { sized } from "../../support/size.ts";
import { CLOUDS, PROGRAMS, WRONG } from "./programs.ts";
import { Project, root } from "./project.ts";

const SLOW = 600_000;
const OLDEST_ZOD = "4.1.8";
const OLDEST_NODE = "26.0.0";
const PROVIDERS_PAGE = readFileSync(join(root, "docs", "guides", "providers.md"), "utf8");
/** The manual's commands that install the packages of Bedrock and of Vertex. */
const CLOUD_COMMANDS = PROVIDERS_PAGE.match(/^npm install .*/gm)!;
const CLOUD_PACKAGES = CLOUD_COMMANDS.join(" ").match(/\S+(?=@\d)/g)!;
const refusals = (reason: string) =>
  CLOUD_COMMANDS.map((command) =>
    expect.stringMatching(`^INVALID_CONTRACT .*${reason}\\. Run: ${command}$`),
  );
const tools = new Project();
afterAll(() => tools[Symbol.dispose]());

let packed: Promise<string> | undefined;

const SOURCES = {
  tarball: () => (packed ??= tools.pack()),
  /** Of the files as they are, committed or not. */
  async git(): Promise<string> {
    await tools.run("git", "init", "--bare", "plexus.git");
    const git = ["-C", root, "--git-dir", tools.path("plexus.git"), "--work-tree", root];
    await tools.run("git", ...git, "add", "--all", "--", ".", ":!test");
    const author = [
      "-c",
      "user.name=test",
      "-c",
      "user.email=test@example.com",
      "-c",
      "commit.gpgsign=false",
    ];
    await tools.run("git", ...git, ...author, "commit", "--quiet", "--message", "As it is");
    return `git+file://${tools.path("plexus.git")}`;
  },
};

/** Unpacks a package that depends on no other among the tools, or only one part of it, and returns its folder. */
async function fetched(name: string, version: string, part = ""): Promise<string> {
  const folder = tools.path(`${name}-${version}`);
  if (!existsSync(folder)) {
    const file = (await tools.run("npm", "pack", `${name}@${version}`, "--silent")).trim();
    mkdirSync(folder);
    await tools.run("tar", "-xzf", file, "-C", folder, `package/${part}`);
  }
  return join(folder, "package");
}

/** The compiler of this version of TypeScript. */
async function compilerOf(version: string): Promise<string> {
  const own = join(root, "node_modules", "typescript");
  return join(version === "7" ? own : await fetched("typescript", version), "bin", "tsc");
}

interface Installation {
  readonly source: keyof typeof SOURCES;
  readonly beside: string[];
  /** Versions of TypeScript, and how they resolve modules. */
  readonly compilers: [string, string][];
}

const USUAL: Installation = {
  source: "tarball",
  beside: [],
  compilers: [
    ["5.9", "nodenext"],
    ["7", "bundler"],
    ...sized<[string, string][]>([], [["7", "nodenext"]]),
  ],
};
/** From git, npm first installs every tool of the repository and builds it, which takes minutes. */
const UNUSUAL: Installation = {
  source: "git",
  beside: [`zod@${OLDEST_ZOD}`],
  compilers: [
    ["5.9", "bundler"],
    ["7", "bundler"],
    ["7", "nodenext"],
  ],
};

describe.each(sized([USUAL], [USUAL, UNUSUAL]))(
  "installed from $source beside $beside",
  { timeout: SLOW },
  ({ source, beside, compilers }) => {
    const project = new Project();
    afterAll(() => project[Symbol.dispose]());
    beforeAll(async () => {
      await project.run("npm", "install", "--prefix", ".", await SOURCES[source](), ...beside);
      for (const [name, text] of Object.entries({
        ...PROGRAMS,
        "wrong.mts": WRONG,
        "clouds.mjs": CLOUDS,
      }))
        project.write(name, text);
    }, SLOW);

    /** The errors that TypeScript finds in the programs and in the declarations of all packages, and all that it says. */
    async function compile(version: string, moduleResolution: string) {
      const compilerOptions = {
        module: moduleResolution === "bundler" ? "preserve" : "nodenext",
        moduleResolution,
        target: "es2022",
        strict: true,
        noEmit: true,
        declaration: true,
        skipLibCheck: version !== "7" && sized(true, false), // 5.9 is several times slower
        skipDefaultLibCheck: sized(true, false), // TypeScript's own lib.*.d.ts
      };
      project.write("tsconfig.json", JSON.stringify({ compilerOptions, include: ["*.mts"] }));
      const said = await project.run(await compilerOf(version)).catch(String);
      return { errors: said.match(/^.*error TS.*/gm), said };
    }
    const ONLY_WRONG = [expect.stringMatching(/^wrong\.mts.*totl/)];

    async function replaceZod(version: string): Promise<void> {
      rmSync(project.path("node_modules/zod"), { recursive: true });
      cpSync(await fetched("zod", version), project.path("node_modules/zod"), { recursive: true });
    }

    test("the demo runs", async () => {
      const demo = ["demo", "--rate=200", "--symbols=2", "--seconds=1", "--json"];
      const report: unknown = JSON.parse(await project.run("npx", "--no", "--", "plexus", ...demo));
      expect(report).toMatchObject({ signals: 200, decisions: 600, lost: 0, duplicates: 0 });
    });

    test.each(Object.keys(PROGRAMS))("%s runs", async (name) => {
      expect(await project.run("node", name)).toBe("42\n");
    });

    test("the oldest Node.js that the package names runs a program", async () => {
      const machine = `${process.platform}-${process.arch}`;
      const name = machine === "darwin-arm64" ? `node-bin-${machine}` : `node-${machine}`;
      const node = join(await fetched(name, OLDEST_NODE, "bin/node"), "bin", "node");
      expect(await project.run(node, "program.mjs")).toBe("42\n");
    });

    test("no framework comes with it, and the adapter for one that is missing names its package", async () => {
      for (const name of ["ai", "@openai/agents", "@mastra/core"])
        expect(existsSync(project.path("node_modules", name))).toBe(false);
      project.write(
        "adapters.mjs",
        `for (const entry of ["", "/mastra", "/ai-sdk", "/openai-agents"])
          console.log(await import("plexus/frameworks" + entry).then(Object.keys, String));`,
      );
      expect((await project.run("node", "adapters.mjs")).trim().split("\n")).toEqual([
        expect.stringContaining("languageModel"),
        expect.stringContaining("hostAgent"), // it takes only types from Mastra
        expect.stringContaining("Cannot find package 'ai'"),
        expect.stringContaining("Cannot find package '@openai/agents'"),
      ]);
    });

    const printed = async (file: string) => (await project.run("node", file)).trim().split("\n");

    test("no cloud's package comes with it, and a program or its bundle prints the command at its start", async () => {
      expect(
        CLOUD_PACKAGES.filter((name) => existsSync(project.path("node_modules", name))),
      ).toEqual([]);
      const [input, outfile] = [project.path("clouds.mjs"), project.path("bundled.mjs")];
      await build({ entryPoints: [input], bundle: true, platform: "node", format: "esm", outfile });
      expect(await printed(input)).toEqual(refusals("not installed"));
      expect(await printed(outfile)).toEqual(refusals("not installed"));
    });

    test("the clouds' packages are found in the project, and those of an older AI SDK are refused", async () => {
      for (const name of CLOUD_PACKAGES)
        project.write(`node_modules/${name}/index.js`, 'exports.VERSION = "3.0.1";');
      expect(await printed("clouds.mjs")).toEqual(refusals("3.0.1 is installed"));

      for (const name of CLOUD_PACKAGES) {
        rmSync(project.path("node_modules", name), { recursive: true });
        symlinkSync(join(root, "node_modules", name), project.path("node_modules", name));
      }
      expect(await printed("clouds.mjs")).toEqual(["opened", "opened"]);
    });

    test.each(compilers)(
      "TypeScript %s with %s finds only the wrong handler, and names its property",
      async (version, moduleResolution) => {
        const { errors, said } = await compile(version, moduleResolution);
        expect(errors).toEqual(ONLY_WRONG);
        expect(said).toContain("total");
        expect(said).not.toContain("Entity");
      },
    );

    // From here on, the project has another zod than it was installed with.
    test("with the oldest zod that fits, a program runs and has its types", async () => {
      await replaceZod(OLDEST_ZOD);
      expect(await project.run("node", "program.mjs")).toBe("42\n");
      expect((await compile("7", "nodenext")).errors).toEqual(ONLY_WRONG);
    });

    test.each(["3", "4.0.17"])(
      "zod %s, which does not fit, is named with the version that does",
      async (version) => {
        await replaceZod(version);
        await expect(project.run("node", "program.mjs")).rejects.toThrow(
          `zod ^${OLDEST_ZOD}, and zod ${version} is`,
        );
      },
    );
  },
);
