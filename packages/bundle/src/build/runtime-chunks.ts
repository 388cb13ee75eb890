import type { ChunkingContext, CodeSplittingGroup } from "rolldown";

const CORE = /packages\/core\/dist\/index\.js$/;
const MESH = /packages\/mesh\/dist\//;
/**
 * The files of the mesh whose values `plexus` exports. The mesh's index would also bring what only
 * other entries use. A file that is missing here becomes a chunk of its own.
 */
const EXPORTED =
  /packages\/mesh\/dist\/(?:.+\/)?(?:mesh|check-role|offline|permissions-of|provision|shutdown-signal)\.js$/;

/** True if `plexus` needs the module, and so does a part that the mesh loads on demand. */
function isShared(id: string, graph: ChunkingContext): boolean {
  const dependents = new Set([id]);
  let byEntry = false;
  let onDemand = false;
  for (const dependent of dependents) {
    const { importers, dynamicImporters } = graph.getModuleInfo(dependent)!;
    if (EXPORTED.test(dependent)) byEntry = true;
    else for (const importer of importers) dependents.add(importer);
    if (dynamicImporters.some((importer) => MESH.test(importer))) onDemand = true;
  }
  return byEntry && onDemand;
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
  { name: "mesh", test: EXPORTED },
];
