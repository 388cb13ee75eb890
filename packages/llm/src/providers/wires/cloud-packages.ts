import { invalid } from "../../base/invalid.ts";

/** The major version of the AI SDK's providers for Bedrock and Vertex that Plexus can call. */
const MAJOR = 5;

/** The optional peers that each cloud needs: its provider, and the library that finds its credentials. */
const PACKAGES = {
  bedrock: `@ai-sdk/amazon-bedrock@${MAJOR} @aws-sdk/credential-provider-node@3`,
  vertex: `@ai-sdk/google-vertex@${MAJOR} google-auth-library@11`,
};

type Cloud = keyof typeof PACKAGES;

/**
 * Returns a handler that turns a missing package into `INVALID_CONTRACT`, with the command that installs it. Write
 * `import(…).catch(askToInstall(…))`: only with that `catch` does esbuild bundle an application that lacks the package.
 */
export function askToInstall(cloud: Cloud): (error: unknown) => never {
  return (error) => {
    if ((error as NodeJS.ErrnoException).code !== "ERR_MODULE_NOT_FOUND") throw error;
    throw needs(cloud, "packages that are not installed");
  };
}

/** Throws `INVALID_CONTRACT` for another major version. The peers admit any, because a project may have one for its own model objects. */
export function checkVersion(cloud: Cloud, installed: string | undefined): void {
  if (installed?.startsWith(`${MAJOR}.`)) return;
  const found = installed ?? "an older one";
  throw needs(cloud, `version ${MAJOR} of its package, and ${found} is installed`);
}

function needs(cloud: Cloud, what: string): Error {
  return invalid(`The provider ${cloud} needs ${what}. Run: npm install ${PACKAGES[cloud]}`);
}
