// The mesh file, which `plexus dev` and other commands read.
export { defineMesh } from "@plexus/cli";
export type { AgentEntry, MeshDefinition, ScalePolicy, StockHostOptions } from "@plexus/cli";
