import { compareVersions, testedVersion } from "@plexus/local";
import type { Check } from "./check.ts";

const OLDEST = "2.14";

/** Known faults of the versions of nats-server before `fixedIn`. Covers the advisories published until 2026-06-29. */
const FAULTS = [
  {
    fixedIn: "2.14.3",
    fault: "has published security advisories (advisories.nats.io, 2026-20 to 2026-28)",
  },
  { fixedIn: "2.14.5", fault: "can stop all writes to a stream on disk" },
  // Pull requests 8475 and 8629 of nats-server. 2.15.1 is the first version that was seen to flush.
  {
    fixedIn: "2.15.1",
    fault: "may rewrite stored messages without a flush, so that a power failure loses them",
  },
];

/** Checks that this version of nats-server is supported, and has no known faults. */
export function versionCheck(version: string): Check {
  const check = "version";
  const remedy = `Upgrade nats-server; Plexus is tested on ${testedVersion}.`;
  if (compareVersions(version, OLDEST) < 0)
    return { check, status: "fail", detail: `${version} is older than ${OLDEST}`, remedy };
  const faults = FAULTS.filter(({ fixedIn }) => compareVersions(version, fixedIn) < 0);
  if (faults.length === 0)
    return { check, status: "ok", detail: `${version} (${OLDEST} or newer is needed)` };
  const detail = `${version} ${faults.map(({ fault }) => fault).join(", and ")}`;
  return { check, status: "warn", detail, remedy };
}
