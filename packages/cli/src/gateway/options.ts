import { isMeshError } from "@plexus/core";
import type { GatewayOptions } from "@plexus/gateway";
import { findMeshFile, loadGatewayEntry } from "../dev/mesh-file.ts";
import { UsageError } from "../terminal/exit-codes.ts";

/**
 * The gateway's options of a mesh file, by default of this project's, if it has one.
 * @param flags take the place of the file's
 * @throws UsageError that names the field
 */
export async function gatewayOptions(
  path = findMeshFile(),
  flags: GatewayOptions = {},
): Promise<GatewayOptions> {
  const { role: _, ...declared } = (path !== undefined && (await loadGatewayEntry(path))) || {};
  const options = { ...declared, ...flags };
  const { checkGatewayOptions } = await import("@plexus/gateway");
  try {
    checkGatewayOptions(options);
  } catch (error) {
    throw isMeshError(error) ? new UsageError(error.message) : error;
  }
  return options;
}
