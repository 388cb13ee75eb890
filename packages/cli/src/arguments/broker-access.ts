import { defined, isMeshError, toMs } from "@plexus/core";
import { identityInUse } from "@plexus/mesh";
import type { BrokerAccess } from "@plexus/mesh/backup";
import { UsageError } from "../terminal/exit-codes.ts";
import { serverOptions, type MeshOptions } from "./mesh-options.ts";

/**
 * Connection options for a command that uses the broker without joining the mesh. `mesh` is undefined if no option or identity names it.
 */
export function brokerAccess(
  { mesh, jsDomain: domain, server, timeout }: MeshOptions,
  defaultTimeoutMs = 5_000,
): { mesh: string | undefined; identity: ReturnType<typeof identityInUse>; access: BrokerAccess } {
  const identity = ownIdentity();
  const inboxPrefix = process.env["PLEXUS_INBOX_PREFIX"] || identity?.inboxPrefix;
  const access = {
    ...serverOptions(server),
    timeoutMs: timeout === undefined ? defaultTimeoutMs : toMs(timeout),
    ...defined({ inboxPrefix, domain }),
  };
  return { mesh: mesh ?? identity?.mesh, identity, access };
}

function ownIdentity(): ReturnType<typeof identityInUse> {
  try {
    return identityInUse();
  } catch (error) {
    throw isMeshError(error, "INVALID_INPUT")
      ? new UsageError(error.message, { cause: error })
      : error;
  }
}
