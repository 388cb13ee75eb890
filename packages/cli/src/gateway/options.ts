import type { GatewayOptions } from "@plexus/gateway";
import { findMeshFile, readMeshFile } from "../dev/mesh-file.ts";
import { asUsage } from "../terminal/exit-codes.ts";

/**
 * Reads the gateway's options from a mesh file, by default from this project's, if it has one.
 * @param flags override the options in the file
 * @throws UsageError that names the field
 */
export async function declaredGateway(
  path = findMeshFile(),
  flags: GatewayOptions = {},
): Promise<{ options: GatewayOptions; mesh: string | undefined }> {
  const file = path === undefined ? undefined : await readMeshFile(path, new Map());
  const { role: _, ...declared } = file?.gateway || {};
  const options = { ...declared, ...flags };
  const { checkGatewayOptions } = await import("@plexus/gateway");
  asUsage(() => checkGatewayOptions(options));
  return { options, mesh: file?.mesh };
}
