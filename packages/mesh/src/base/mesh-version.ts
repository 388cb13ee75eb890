/** The version of the stored formats that this release writes, and the newest that it opens. */
export const MESH_VERSION = 2;
