export { a2aAgent } from "./a2a-import/contract.ts";
export { createApiKey } from "./callers/api-key.ts";
export { consoleRole, type ConsoleRoleOptions } from "./console/role.ts";
export { startGateway, type Gateway } from "./gateway.ts";
export { importedAgent } from "./imports/options.ts";
export { checkGatewayOptions, type GatewayOptions } from "./options.ts";
export { gatewayRole } from "./role.ts";
export type { McpChange, McpContext, McpPipes, McpRegistry } from "./mcp/options.ts";
export { serveMcp } from "./serve-mcp.ts";
