import { MeshError, isIsolated, isToken, token, type Isolation } from "@plexus/core";
import { fromEnvironment, wrongVariable } from "../base/environment.ts";
import type { InstanceInfo } from "./directory.ts";
import type { Runtime } from "./runtime.ts";

const VARIABLE = "PLEXUS_ISOLATED";

/** The isolation setting from the option, else from the environment, else `fallback`. Throws `INVALID_INPUT`. */
export function isolationFrom(
  given: Isolation | undefined,
  fallback: Isolation = false,
): Isolation {
  if (typeof given === "boolean") return given;
  if (given !== undefined) {
    const except: unknown = given?.except;
    if (Array.isArray(except) && except.every(isToken)) return { except: [...except] };
    const text = "isolated is true, false, or { except: [names of agents and entities] }.";
    throw new MeshError("INVALID_INPUT", text);
  }
  const text = fromEnvironment(VARIABLE);
  if (text === undefined) return fallback;
  if (text === "1" || text === "true") return true;
  if (text === "0" || text === "false") return false;
  const except = /^except:(.+)$/.exec(text)?.[1]?.split(",");
  if (except?.every(isToken)) return { except };
  throw wrongVariable(VARIABLE, text, "1, 0, or except: and names, as in except:account,order");
}

/** Returns `name` if that agent or entity is isolated, and undefined if it uses the shared streams. */
export function ownerOf({ isolated }: Runtime, name: string): string | undefined {
  return isIsolated(isolated, name) ? name : undefined;
}

/** A runtime with the subjects of an isolated agent or entity. Returns `runtime` itself if the name is absent or not isolated. */
export function runtimeOf(runtime: Runtime, name: string | undefined): Runtime {
  if (name === undefined || !isIsolated(runtime.isolated, name)) return runtime;
  const subjects = runtime.subjects.of(token("Agent", name));
  return Object.create(runtime, { subjects: { value: subjects } }) as Runtime;
}

/** The isolation fields of an instance's registry record. */
export function isolationInfo(
  runtime: Runtime,
  name: string,
): Pick<InstanceInfo, "isolated" | "guarded"> {
  if (isIsolated(runtime.isolated, name)) return { isolated: true, guarded: true };
  return runtime.isolated !== false || runtime.trust ? { guarded: true } : {};
}

/** Throws `INVALID_CONTRACT` if one of these instances of `name` keeps its work in other streams than this process would. */
export function assertSameIsolation(
  runtime: Runtime,
  name: string,
  peers: Iterable<{ readonly info: InstanceInfo }> = runtime.directory.peers(),
): void {
  const here = isIsolated(runtime.isolated, name);
  for (const { info } of peers) {
    if (info.agent !== name || (info.isolated === true) === here) continue;
    const text = here
      ? `${name} is isolated in this process, but its instance ${info.instance} uses the shared streams. Stop that instance first, or connect with isolated: { except: ["${name}"] }.`
      : `${name} is isolated in its instance ${info.instance}, but this process would use the shared streams. Connect with the same \`isolated\` (${VARIABLE}) as that instance.`;
    throw new MeshError("INVALID_CONTRACT", text);
  }
}
