export { createApiKey } from "./callers/api-key.ts";
export { startGateway, type Gateway } from "./gateway.ts";
export { checkGatewayOptions, type GatewayOptions } from "./options.ts";
export { gatewayRole } from "./role.ts";
