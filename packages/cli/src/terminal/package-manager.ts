/** How each package manager runs a program of the project's packages. */
export const EXEC = { npm: "npx", pnpm: "pnpm exec", yarn: "yarn run", bun: "bunx" } as const;

/** A package manager that Plexus knows. */
export type ManagerName = keyof typeof EXEC;

/** The package manager that has started this process, as it tells in its user agent: `pnpm/10.4.1 npm/? node/v24.1.0`. */
export function callingManager(): { name: ManagerName; version: string } | undefined {
  const [, name, version] =
    /^(npm|pnpm|yarn|bun)\/(\d[\w.+-]*)/.exec(process.env["npm_config_user_agent"] ?? "") ?? [];
  return version === undefined ? undefined : { name: name as ManagerName, version };
}
