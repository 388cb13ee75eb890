import { hash } from "node:crypto";
import { chmodSync, cpSync, realpathSync } from "node:fs";
import { join } from "node:path";
import { Project } from "../install/project.ts";
import { build, which, type Images } from "./images.ts";

/** Stands in for Node's official image, without a network: this machine's npm, with the project's packages in its cache. */
export async function buildBuilder(project: Project, images: Images): Promise<string> {
  using context = new Project();
  await project.run("npm", "install", "--package-lock-only");
  await project.run("npm", "ci", "--omit=dev", "--cache", context.path("cache"));
  cpSync(join(realpathSync(await which("npm")), "..", ".."), context.path("lib"), {
    recursive: true,
    dereference: true,
  });
  context.write("npm", '#!/usr/local/bin/node\nrequire("/npm/bin/npm-cli.js");');
  chmodSync(context.path("npm"), 0o755);
  const registry = (await project.run("npm", "config", "get", "registry")).trim();
  const settings = `ENV npm_config_cache=/cache npm_config_offline=true npm_config_registry=${registry}`;
  const copies = ["COPY lib /npm", "COPY npm /usr/local/bin/", "COPY cache /cache"];
  context.write("Dockerfile", [`FROM ${images.base}`, ...copies, settings].join("\n"));
  // Two projects with different packages may be built at once.
  const image = `${images.base}-npm-${hash("sha256", project.folder).slice(0, 8)}`;
  await build(image, context.folder, "Dockerfile");
  return image;
}
