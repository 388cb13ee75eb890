/** How the user has started this command, for commands that it suggests: in a project, only npx finds it. */
export const PLEXUS = /^["']?plexus["']?$/.test(process.env["npm_lifecycle_script"] ?? "")
  ? "npx plexus"
  : "plexus";
