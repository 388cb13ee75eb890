import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { Project } from "../distribution/install/project.ts";
import { joinPackage } from "./join.ts";

test("joined sources exist once, however they are imported, and follow each change", async () => {
  using project = new Project();
  project.write("package.json", '{"type":"module"}');
  project.write("src/later.ts", 'export { shared } from "./shared.ts";');
  project.write(
    "src/index.ts",
    'export * from "./shared.ts"; export const later = () => import("./later.ts");',
  );
  project.write(
    "main.js",
    `import { shared, later } from "./src/index.ts";
     console.log([shared.message, shared === (await later()).shared, shared.stack.includes("joined-")].join());`,
  );
  for (const word of ["one", "two"]) {
    project.write("src/shared.ts", `export const shared = new Error("${word}");`);
    const JOINED_SOURCES = JSON.stringify([
      await joinPackage(project.path("src/index.ts"), project.path("cache")),
    ]);
    const said = execFileSync(process.execPath, ["-C", "plexus-source", project.path("main.js")], {
      env: { ...process.env, JOINED_SOURCES },
    });
    expect(String(said)).toBe(`${word},true,true\n`);
  }
});

test.runIf(process.env["JOINED_SOURCES"] !== "[]")(
  "a process loads the joined NATS clients, which share one core",
  () => {
    const program = `
    import { errors } from "@nats-io/nats-core";
    import { connect } from "@nats-io/transport-node";
    import { jetstream } from "@nats-io/jetstream";
    const refusal = await connect({ servers: "a", port: 1 }).catch((error) => error);
    const misuse = await Promise.try(jetstream, {}, { apiPrefix: "" }).catch((error) => error);
    const joined = [refusal, misuse].flatMap(({ stack }) => stack.match(/[\\w-]+(?=-joined)/g));
    console.log(refusal instanceof errors.InvalidArgumentError, ...new Set(joined));`;
    const args = ["-C", "plexus-source", "--input-type=module", "--eval", program];
    expect(String(execFileSync(process.execPath, args))).toBe(
      "true nats-core transport-node jetstream\n",
    );
  },
);
