import type { Mesh } from "@plexus/mesh";
import { openFacade } from "./facade/facade.ts";
import { mcpOptions, type McpPipes } from "./mcp/options.ts";
import { checkGatewayOptions, type GatewayOptions } from "./options.ts";

/** Offers a mesh to one MCP client on standard input and output, as the caller `local`. Resolves when the client has gone. */
export async function serveMcp(
  mesh: Mesh,
  options: GatewayOptions = {},
  pipes: McpPipes = {},
): Promise<void> {
  const checked = checkGatewayOptions(options);
  const { servePipes } = await import("./mcp/stdio.ts");
  const facade = await openFacade(mesh, checked);
  await servePipes(facade, checked.mcp ?? mcpOptions.parse(true)!, pipes).finally(() =>
    facade.catalog.close(),
  );
}
