import { OLDEST_BROKER, isSupportedBroker } from "@plexus/core";
import { testedVersion } from "@plexus/local";
import type { Check } from "./check.ts";

/** Checks that this version of nats-server is supported. */
export function versionCheck(version: string): Check {
  const check = "version";
  if (isSupportedBroker(version))
    return { check, status: "ok", detail: `${version} (${OLDEST_BROKER} or newer is needed)` };
  const detail = `${version} is older than ${OLDEST_BROKER}, and can lose confirmed writes`;
  const remedy = `Upgrade nats-server; Plexus is tested on ${testedVersion}.`;
  return { check, status: "fail", detail, remedy };
}
