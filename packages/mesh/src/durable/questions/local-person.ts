import { userInfo } from "node:os";
import { ifReadable } from "../../base/expected-errors.ts";

/** Returns the name under which this machine's user answers questions, in the terminal and in the browser. */
export function localPerson(): string {
  return ifReadable(() => userInfo().username) ?? "local"; // a container may run as a user that has no name
}
