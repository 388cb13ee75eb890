export { defineMesh } from "./dev/mesh-file.ts";
export type { AgentEntry, MeshDefinition } from "./dev/mesh-file.ts";
export type { StockHostOptions } from "./services/stock-host.ts";
export type { ScalePolicy } from "@plexus/ops";
