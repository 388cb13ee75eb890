// Agents of Mastra as agents of a mesh. It needs the package `@mastra/core`.
export { hostAgent, recorded } from "@plexus/frameworks/mastra";
