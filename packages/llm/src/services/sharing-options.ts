import { quote, toMs, type Duration } from "@plexus/core";
import { checkNumber } from "../base/check-number.ts";
import type { Fleet } from "../base/fleet.ts";
import { invalid } from "../base/invalid.ts";
import { localFleet } from "../base/local-fleet.ts";
import type { Limit } from "./timetable.ts";

/** With whom a service is shared, and the limit that this process states for it. */
export interface Sharing {
  readonly fleet: Fleet;
  readonly limit: Limit | undefined;
}

interface Options {
  readonly name?: string;
  readonly fleet?: Fleet;
  readonly limit?: { readonly requests: number; readonly per: Duration };
}

const MAX_NAME = 64;

/** Reads the options of `breaker()` that share or limit a service. Throws `INVALID_CONTRACT`. */
export function sharingOf({ fleet, name, limit }: Options): Sharing | undefined {
  const stated = limit === undefined ? undefined : limitOf(limit);
  if (fleet === undefined) return stated && { fleet: localFleet(), limit: stated };
  if (typeof fleet?.bucket !== "function")
    throw invalid("fleet must be a mesh, as `await connect()` returns it.");
  if (typeof name !== "string" || name === "" || name.length > MAX_NAME) {
    throw invalid(
      `With a fleet, breaker() needs the name by which all processes know the service, such as name: "shop", in at most ${MAX_NAME} characters.`,
    );
  }
  return { fleet, limit: stated };
}

function limitOf(limit: NonNullable<Options["limit"]>): Limit {
  const { requests, per, ...others } = Object(limit) as Partial<typeof limit>;
  if (!requests || per === undefined || Object.keys(others).length > 0)
    throw invalid(`limit is ${quote(limit)}; it must look like { requests: 5, per: "1s" }.`);
  checkNumber("INVALID_CONTRACT", "limit.requests", requests, "a whole number, 1 or more");
  const perMs = toMs(per);
  if (perMs > 0 && perMs < Infinity) return { requests, perMs };
  throw invalid(`limit.per is ${quote(per)}; it must be a time above 0.`);
}
