// Entry point @plexus/mesh/accounts, used by the authority. It is separate so that other processes do not load transport/accounts.
export { NO_LIMITS, credentialsText, issuedAt, signJwt } from "./transport/accounts/jwt.ts";
export { SystemAccount } from "./transport/accounts/system-account.ts";
export { createSeed, readSeed } from "./transport/connection/nkey.ts";
export { parseSize } from "./transport/diagnosis/size.ts";
