import type { ChunkingContext, CodeSplittingGroup } from "rolldown";

const CORE = /packages\/core\/dist\/index\.js$/;
const MESH = /packages\/mesh\/dist\//;
const MESH_INDEX = /packages\/mesh\/dist\/index\.js$/;

/** True if the mesh's index needs the module, and so does a part that the mesh loads on demand. */
function isShared(id: string, graph: ChunkingContext): boolean {
  const dependents = new Set([id]);
  let byIndex = false;
  let onDemand = false;
  for (const dependent of dependents) {
    const { importers, dynamicImporters } = graph.getModuleInfo(dependent)!;
    if (MESH_INDEX.test(dependent)) byIndex = true;
    else for (const importer of importers) dependents.add(importer);
    if (dynamicImporters.some((importer) => MESH.test(importer))) onDemand = true;
  }
  return byIndex && onDemand;
}

/**
 * The chunks that importing `plexus` loads. They are few, because Node.js spends a millisecond on
 * each. A group also takes what its modules import, unless an earlier group has it.
 */
export const RUNTIME_CHUNKS: CodeSplittingGroup[] = [
  { name: "core", test: CORE },
  // Rolldown cannot bundle an application into one file if an unused `import()` is part of a cycle.
  // So a part that loads on demand must not import the chunk that loads it.
  { name: (id, graph) => (isShared(id, graph) ? "mesh-shared" : null), test: MESH },
  { name: "mesh", test: MESH_INDEX },
];
